/** The inputs, effects and timing of a primary. See docs/internals/protocols/replication.md. */
import type { NodeId } from "../../model/ids.ts";
import type { CopiesRequest, CopiesResponse, Generation } from "../../model/storage/replication.ts";

export const timing = {
  observeMs: 250,
  /** The link is given up when requests have waited this long and none has completed. */
  stallMs: 3_000,
  /** A stall while the secondary responds may be a slow disk, so each one doubles the limit for the next. */
  stallMaxMs: 24_000,
  heartbeatMs: 1_000,
  /** The link is given up when the secondary's agent is silent this long, which exceeds its restart. */
  silenceMs: 15_000,
  statusMs: 2_000,
  requestRetryMs: 100,
  checkpointMs: 10_000,
  /** The interval of attempts to grow the image, and to remove replaced copies. */
  upkeepMs: 30_000,
  retryMinMs: 500,
  retryMaxMs: 60_000,
  /** A resync that has run this long without a failure ends the reported problem. */
  longResyncMs: 30_000,
  /** A link that lasts this long resets the backoff. */
  stableMs: 10_000,
  /** A start waits this long for the leader to choose a secondary, and this long in all. */
  choiceWaitMs: 2_000,
  startWaitMs: 10_000,
  /** An unmount waits this long for the log to mark a lost secondary as outdated. */
  closeWaitMs: 5_000,
} as const;

/** An operation on the disks or the secondary. A newer task cancels the one before it. */
export type Task =
  /** Starts a new resync attempt, and fetches the secondary's token. */
  | { readonly kind: "inspect"; readonly node: NodeId; readonly generation: Generation }
  /** Marks the secondary's copy as inconsistent, compares the images if necessary, and starts its server. */
  | { readonly kind: "prepare"; readonly prefersOverlay: boolean }
  /** Connects, and sends the changed blocks. */
  | { readonly kind: "link" }
  /** Marks the secondary's copy as consistent. */
  | { readonly kind: "finish" }
  | { readonly kind: "checkpoint" }
  /** Stores the generation, and then ends the link. */
  | { readonly kind: "unlink"; readonly generation: Generation };

export interface Observation {
  readonly link: "none" | "connected" | "broken";
  readonly inFlight: number;
  readonly completed: number;
  readonly failure?: { readonly source: "disk" | "other"; readonly detail: string };
}

export type PrimaryInput =
  | { readonly kind: "timeout" }
  /** `status` is undefined if the mount is gone. */
  | { readonly kind: "observed"; readonly status: Observation | undefined }
  /** `response` is undefined if no leader responded. The request may then still be applied. */
  | { readonly kind: "response"; readonly response: CopiesResponse | undefined }
  | { readonly kind: "heartbeat"; readonly result: "serving" | "refused" | "silent" }
  | { readonly kind: "task-ended"; readonly id: number; readonly error?: string }
  | { readonly kind: "upkeep-ended"; readonly error?: string }
  /** The unmount begins. */
  | { readonly kind: "closing" };

/** At most one each of `observe`, `request`, `heartbeat` and `upkeep` is in flight, and each has a result. */
export type PrimaryEffect =
  | { readonly kind: "observe" }
  | { readonly kind: "request"; readonly request: CopiesRequest }
  | { readonly kind: "heartbeat" }
  | { readonly kind: "task"; readonly id: number; readonly task: Task }
  /** Grows the image. If two copies are current, grows both, and removes any third. */
  | { readonly kind: "upkeep"; readonly sizeBytes: number; readonly isSynced: boolean }
  /** The replica may start. */
  | { readonly kind: "ready" }
  | { readonly kind: "link-lost"; readonly cause: string }
  /** Aborts the mount, and ends the replica (V8). This is the machine's last effect. */
  | { readonly kind: "fail"; readonly cause: string; readonly isDiskFault: boolean };
