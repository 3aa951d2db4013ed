/** The comparison of a replicated volume's two copies, and its result in the Raft log. */
import type { NodeId } from "../ids.ts";

/** The primary applies this default, so no spec stores it. */
export const verifyEveryMsDefault = 7 * 24 * 3_600_000;
export const verifyEveryMsMin = 60_000;
export const verifyEveryMsMax = 365 * 24 * 3_600_000;
/** The value of `verifyEvery: off`. */
export const verifyOff = 0;
/** The maximum number of paths in a difference. */
export const differingFilesMax = 5;

export function isVerifyInterval(intervalMs: number): boolean {
  return intervalMs >= verifyEveryMsMin && intervalMs <= verifyEveryMsMax;
}

/** Histories store this text, so it must not change. */
export function formatVerifyEvery(intervalMs: number): string {
  if (intervalMs === verifyOff) return "off";
  for (const [unit, unitMs] of Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000 }))
    if (intervalMs % unitMs === 0) return `${intervalMs / unitMs}${unit}`;
  return `${intervalMs / 1_000}s`;
}

export interface Verification {
  /** Rises with each request and each result. The log ignores the result of an earlier round. */
  readonly round: number;
  /** A user waits for the result of this round. */
  readonly isRequested?: true;
  /** When the last comparison ended. */
  readonly endedMs?: number;
  /** Why the last comparison has no result. */
  readonly error?: string;
}

/** Two copies that disagree. No resync replaces either of them until a user chooses one. */
export type CopiesDifference = {
  /** The node that was the primary when the difference was found, and the node of the other copy. */
  readonly nodes: readonly [NodeId, NodeId];
} & (
  | {
      /** Both copies have received the same writes, so one disk has changed data. */
      readonly kind: "blocks";
      readonly bytes: number;
      /** Some files with differing blocks, as `VOLUME/PATH`. */
      readonly files: readonly string[];
    }
  | {
      /**
       * After a restore of a disk or of the log, a replica has started on the first copy's state at `restoredMs`,
       * which is 0 if unknown. Only the second copy has the writes from then until `laterMs`.
       */
      readonly kind: "history";
      readonly restoredMs: number;
      readonly laterMs: number;
    }
);

/** A `CopiesDifference` for clients. Viewers do not see `differingFiles`. */
export type DifferenceView = { readonly nodeNames: readonly [string, string] } & (
  | { readonly kind: "blocks"; readonly bytes: number; readonly differingFiles: readonly string[] }
  | { readonly kind: "history"; readonly restoredMs: number; readonly laterMs: number }
);
