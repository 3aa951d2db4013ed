/** What happened to a deployment, told as episodes. All words in them are harmless. */
import type { HistoryEvent } from "../../model/event.ts";
import type { DeploymentName, NodeId } from "../../model/ids.ts";

export type NodeNames = (node: NodeId) => string;

export interface Episode {
  /** Stays while the episode grows or repeats, and no other one of the history has it. */
  readonly key: string;
  readonly deployment: DeploymentName;
  /** What its headline is made of. */
  readonly kind: "death" | "failure" | "exit" | "change" | "move" | "no-place" | "return" | "lead" | "other";
  /** Such as `n2 died: 1 replica moved to n1`; it ends with `, 12 times` where it repeats. */
  readonly headline: string;
  /** It did not end well. Whether that still holds is for the deployment's troubles to say. */
  readonly isBad: boolean;
  /** Episodes in a row that say the same are one. All that follows is of the last of them. */
  readonly times: number;
  /** Wall clock, milliseconds since 1970. Of a death: when the machine was last heard. */
  readonly atMs: number;
  /** From `atMs` until the replicas that it began were ready; absent where it began none, or one is not. */
  readonly tookMs?: number;
  /** From `atMs` to the last step: the width of a timeline. */
  readonly spanMs: number;
  readonly steps: readonly Step[];
  /** By replica. */
  readonly lanes: readonly Lane[];
}

export interface Step {
  /** Since the episode's `atMs`; never less than that of the step before. */
  readonly afterMs: number;
  /** Of its event; `heard` is a dead machine's last word. */
  readonly kind: HistoryEvent["kind"];
  /** They end with `, 3 times` where the step came again. */
  readonly words: string;
}

export interface Lane {
  readonly replica: number;
  /** Without gaps, up to the episode's `spanMs`. */
  readonly stretches: readonly Stretch[];
}

export interface Stretch {
  readonly state: "lost" | "promised" | "starting" | "running" | "failing" | "ended";
  readonly nodeName: string;
  /** Such as `lost with n2`, `runs on n1`. */
  readonly words: string;
  /** Since the episode's `atMs`. */
  readonly fromMs: number;
  readonly untilMs: number;
}
