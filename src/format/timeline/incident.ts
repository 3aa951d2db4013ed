/**
 * The types of a deployment's timeline, which is a list of incidents. All text is stripped of control
 * characters.
 */
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { DeploymentName, NodeId } from "../../model/ids.ts";

export type NodeNames = (node: NodeId) => string;

export interface Incident {
  /** Unique within the history, and stable while the incident grows or repeats. */
  readonly key: string;
  readonly deployment: DeploymentName;
  /** The category from which the headline was built. */
  readonly kind:
    "death" | "failure" | "exit" | "change" | "move" | "no-place" | "return" | "lead" | "sleep" | "other";
  /** For example `n2 died: 1 replica moved to n1`. A repeated incident gets a suffix such as `, 12 times`. */
  readonly headline: string;
  /**
   * Whether the incident ended badly. Only the deployment's current problems show whether the failure
   * persists.
   */
  readonly isBad: boolean;
  /**
   * The number of consecutive incidents with this headline that were merged. The fields below describe the
   * last merged incident.
   */
  readonly times: number;
  /** Start time in milliseconds since the Unix epoch. For a node death: when the node was last seen. */
  readonly atMs: number;
  /**
   * Time from `atMs` until all replicas started during the incident were ready. Absent if no replica was
   * started, or if any of them is not ready.
   */
  readonly tookMs?: number;
  /** Time from `atMs` to the last step, which is the width of the drawn timeline. */
  readonly spanMs: number;
  readonly steps: readonly Step[];
  /** One lane per replica, in replica order. */
  readonly lanes: readonly Lane[];
}

export interface Step {
  /** Offset from the incident's `atMs`. Never less than the previous step's. */
  readonly afterMs: number;
  /** The kind of the step's event. `heard` marks the last contact with a dead node. */
  readonly kind: HistoryEvent["kind"];
  /** The step's text. A repeated step gets a suffix such as `, 3 times`. */
  readonly words: string;
}

export interface Lane {
  readonly replica: number;
  /** Contiguous segments, up to the incident's `spanMs`. */
  readonly stretches: readonly Segment[];
}

export interface Segment {
  readonly state: "lost" | "promised" | "starting" | "running" | "failing" | "ended";
  readonly nodeName: string;
  /** For example `lost with n2` or `runs on n1`. */
  readonly words: string;
  /** Offset from the incident's `atMs`. */
  readonly fromMs: number;
  readonly untilMs: number;
}
