/** The events of a deployment's immutable history. Every event comes from an entry of the cohort's log. */
import type { Advice } from "../problems/advice.ts";
import type { DeploymentName, NodeId, PromiseId } from "../ids.ts";
import type { OpenEnum } from "../open-enum.ts";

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
  "asleep",
  "awake",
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
  "copies",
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
  /** Wall-clock time of the leader that proposed the entry, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly kind: OpenEnum<HistoryKind>;
  /** The originator: a node, or "user". */
  readonly actor: NodeId | "user";
  /**
   * The name of the user, if `actor` is "user". Absent for root, and in old stored events.
   */
  readonly by?: string;
  readonly node?: NodeId;
  readonly replica?: number;
  readonly promise?: PromiseId;
  /** The stored text of the cause, which the hash covers. */
  readonly cause: string;
  /** The code of the cause. The API derives `reason` and `message` from the redacted `cause`; neither is stored. */
  readonly reason?: string;
  /** The shown text of the cause. */
  readonly message?: string;
  /**
   * For `broken` after a node's death: when the leader last had contact with that node, on the clock of
   * `atMs`.
   */
  readonly heardMs?: number;
  /**
   * The commands that `cause` suggests, in structured form. Absent in old stored events.
   */
  readonly helps?: readonly Advice[];
  /** The position in the history, from 1. Like both hashes, absent until the hash chain has started. */
  readonly number?: number;
  readonly previousHash?: string;
  readonly hash?: string;
}

/** Returns a `by` field to spread into a request or event, or no field if the name is undefined. */
export function byField(by: string | undefined): { readonly by?: string } {
  return by === undefined ? {} : { by };
}

/** Returns whether the event records a sleep or a wake. Such an event does not change a replica's health. */
export function isSleepEvent({ kind }: Pick<HistoryEvent, "kind">): boolean {
  return kind === "asleep" || kind === "awake";
}
