/**
 * CPU and memory history for the last hour, which each node keeps in memory, and its aggregation for charts.
 */
import type { NodeId } from "../ids.ts";
import type { NodeSelection, Page } from "../fleet/listing.ts";

export const pastStepMs = 10_000;
/** The number of sampling intervals (steps) in one hour. */
export const pastSteps = 360;

/**
 * One sample per step, oldest first. `null` means unknown or not running, and is drawn as a gap rather than
 * zero.
 */
export type Figures = readonly (number | null)[];

/**
 * CPU and memory samples. Both lists have the same length, and end at the `untilMs` of the enclosing object.
 * Earlier steps are unknown.
 */
export interface PastFigures {
  /** Mean millicores over the step. */
  readonly cpuMillis: Figures;
  /** Memory usage at the end of the step. */
  readonly memoryBytes: Figures;
}

/**
 * The history of one container of a replica on one node, across restarts. A replica that has moved has an
 * entry on each node.
 */
export interface ContainerPast extends PastFigures {
  readonly namespace: string;
  readonly name: string;
  readonly replica: number;
  readonly container: string;
}

/** A node's report of its own history. */
export interface OwnPast {
  /** The time since the last step ended. Using an age avoids the need for synchronized clocks. */
  readonly ageMs: number;
  readonly machine: PastFigures;
  readonly containers: readonly ContainerPast[];
  /**
   * The number of matching containers that are left out, because they did not fit into the response or the
   * node's memory.
   */
  readonly omitted: number;
}

export interface NodePastView extends Omit<OwnPast, "ageMs"> {
  readonly node: NodeId;
  readonly nodeName: string;
  /**
   * The end of the node's last step, in milliseconds since the Unix epoch, on the clock of the node that
   * serves the API request.
   */
  readonly untilMs: number;
  readonly stepMs: number;
}

export interface PastUsageView extends Page {
  readonly nodes: readonly NodePastView[];
  /** Names of the nodes that did not respond. */
  readonly unreachable: readonly string[];
  /** Names of the nodes whose release keeps no usage history. */
  readonly lacking: readonly string[];
}

export interface PastUsageQuery extends NodeSelection {
  /** Defaults to `fleet`. */
  readonly scope?: "fleet" | "node";
  readonly namespace?: string;
  /** The name of a deployment in `namespace`, which defaults to `default`. */
  readonly name?: string;
  /** Returns only this many of the most recent steps. */
  readonly steps?: number;
  /** If false, returns only the nodes' own usage. */
  readonly containers?: boolean;
}

/** The request to one node. */
export interface PastUsageRequest {
  /** Defaults to all namespaces. */
  readonly namespaces?: readonly string[];
  readonly name?: string;
  readonly steps: number;
  readonly containersMax: number;
}

/** A series for a chart. Each list has `pastSteps` entries. */
export interface PastSeries extends PastFigures {
  readonly untilMs: number;
  readonly stepMs: number;
  /**
   * For each step, whether the sum may be too low, because a node that may have run a replica has no sample.
   */
  readonly isPartial: readonly boolean[];
  /** The names of the nodes with missing samples. */
  readonly without: readonly string[];
}

export type PastSubject =
  { readonly namespace: string; readonly name: string } | { readonly nodeName: string };

/**
 * Returns one hour of usage for a node, or for all containers of a deployment. Each step is the sum of the
 * known samples, or `null` if there are none. Returns undefined if the view has no data for the subject.
 */
export function pastSeries(view: PastUsageView, subject: PastSubject): PastSeries | undefined {
  const parts = view.nodes.flatMap((node) =>
    figuresOf(node, subject).map((figures) => ({ figures, untilMs: node.untilMs })),
  );
  if (parts.length === 0) return undefined;
  // Take each node's latest sample, and end the series at the earliest of those. Nodes sample at different
  // moments, so a later step would lack some samples and look like a drop in usage.
  const untilMs = Math.min(...parts.map((part) => part.untilMs));
  const sum = (kind: keyof PastFigures): Figures => {
    const sums = Array.from({ length: pastSteps }, (): number | null => null);
    for (const part of parts) {
      const figures = part.figures[kind];
      const first = pastSteps - figures.length + Math.round((part.untilMs - untilMs) / pastStepMs);
      for (const [index, figure] of figures.entries()) {
        const before = sums[first + index];
        if (figure !== null && before !== undefined) sums[first + index] = (before ?? 0) + figure;
      }
    }
    return sums;
  };
  const memoryBytes = sum("memoryBytes");
  const missing = memoryBytes.map((figure, step) =>
    figure === null || "nodeName" in subject
      ? []
      : missingAt(view, untilMs - (pastSteps - 1 - step) * pastStepMs),
  );
  return {
    untilMs,
    stepMs: pastStepMs,
    cpuMillis: sum("cpuMillis"),
    memoryBytes,
    isPartial: missing.map((names) => names.length > 0),
    without: [...new Set(missing.flat())],
  };
}

/**
 * Returns the names of the nodes whose data is incomplete at `atMs`. A node's data is complete if it omitted
 * no container, and has a sample of its total CPU usage for that time.
 */
function missingAt({ nodes, unreachable, lacking }: PastUsageView, atMs: number): readonly string[] {
  const blind = nodes.filter(({ machine: { cpuMillis }, untilMs, omitted }) => {
    const stepsAgo = Math.max(0, Math.round((untilMs - atMs) / pastStepMs));
    return omitted > 0 || typeof cpuMillis.at(-1 - stepsAgo) !== "number";
  });
  return [...blind.map(({ nodeName }) => nodeName), ...unreachable, ...lacking];
}

function figuresOf(node: NodePastView, subject: PastSubject): readonly PastFigures[] {
  if ("nodeName" in subject) return node.nodeName === subject.nodeName ? [node.machine] : [];
  return node.containers.filter((one) => one.namespace === subject.namespace && one.name === subject.name);
}
