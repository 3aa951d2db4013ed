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
  "broken",
  "replacing",
  "kept",
  "failed",
  "updated",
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
  readonly node?: NodeId;
  readonly replica?: number;
  readonly promise?: PromiseId;
  /** Why, in words for people. */
  readonly cause: string;
  /** The commands that `cause` names, as data. Absent where a machine of version 2 was in the fleet at the time. */
  readonly helps?: readonly Advice[];
}
