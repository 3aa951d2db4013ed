/** One line of a deployment's immutable history. "If it is not in the log it did not happen." */
import type { Advice } from "./advice.ts";
import type { DeploymentName, NodeId, PromiseId } from "./ids.ts";
import type { Told } from "./told.ts";

export const historyKinds = [
  "declared",
  "founded",
  "met",
  "conflict",
  "scaled",
  "deleted",
  "called",
  "awarded",
  "promised",
  "refused",
  "starting",
  "running",
  "ready",
  "unready",
  "limited",
  "backoff",
  "completed",
  "run",
  "broken",
  "replacing",
  "kept",
  "moving",
  "moved",
  "stayed",
  "failed",
  "updated",
  "held",
  "paused",
  "resumed",
  "releasing",
  "released",
  "steward",
  "handing-over",
  "voter-added",
  "voter-removed",
  "unplaceable",
  "placeable",
] as const;
export type HistoryKind = (typeof historyKinds)[number];

export interface HistoryEvent {
  readonly deployment: DeploymentName;
  /** Index of the log entry; several events may come from one entry. */
  readonly index: number;
  readonly epoch: number;
  /** Wall clock of the steward that proposed the entry, milliseconds since 1970. */
  readonly atMs: number;
  readonly kind: Told<HistoryKind>;
  /** Who did it: a node, or "user". */
  readonly actor: NodeId | "user";
  /** The caller behind "user". Absent for root, and in events from a fleet that had a machine of 0.1.0. */
  readonly by?: string;
  readonly node?: NodeId;
  readonly replica?: number;
  readonly promise?: PromiseId;
  /** Why, in words for people. */
  readonly cause: string;
  /** Of `broken` by a machine's death: when the steward last heard that machine, by the clock of `atMs`. */
  readonly heardMs?: number;
  /** The commands that `cause` names, as data. Absent in events from a fleet that had a machine of 0.1.0. */
  readonly helps?: readonly Advice[];
}

/** To be spread into what carries a caller's name towards the history: an absent name is no field. */
export function byField(by: string | undefined): { readonly by?: string } {
  return by === undefined ? {} : { by };
}
