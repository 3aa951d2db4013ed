/** The inputs, effects and timing of a primary. See docs/internals/protocols/replication.md. */
import type { NodeId } from "../../model/ids.ts";
import type {
  CopiesRequest,
  CopiesResponse,
  Generation,
  ImageFault,
} from "../../model/storage/replication.ts";

export const timing = {
  observeMs: 250,
  /** The link is given up when requests have waited this long and none has completed. */
  stallMs: 3_000,
  /** A stall while the secondary responds may be a slow disk, so each one doubles the limit for the next. */
  stallMaxMs: 24_000,
  /** The interval of the checks of the primary's image. While requests wait, a check also probes the disk. */
  checkMs: 2_000,
  /** A disk counts as hung when a check has taken this long. */
  hungMs: 20_000,
  /** A volume is slow if it was busy for half of this time, and its requests took `slowRequestMs` on average. */
  slowWindowMs: 20_000,
  slowRequestMs: 100,
  heartbeatMs: 1_000,
  /** The link is given up when the secondary's agent is silent this long, which exceeds its restart. */
  silenceMs: 15_000,
  statusMs: 2_000,
  requestRetryMs: 100,
  /** Each checkpoint also exchanges the revisions, so this bounds the age of a restored state that goes unnoticed. */
  checkpointMs: 2_000,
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
  /** After a crash, a primary waits this long for the other node to confirm that its copy is no later. */
  peerWaitMs: 10_000,
  /** A node hands an intact copy's slot over at most this often, because the other node may fail too. */
  handoverMs: 30_000,
  /** A mount that fails twice within this time counts as a fault of its machine. */
  repeatedFailureMs: 120_000,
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
  /** Stores a generation in which the copy on `node` is current too. */
  | { readonly kind: "store"; readonly node: NodeId; readonly generation: Generation }
  /** Ends the other of two links, and has the copy on `node` store the generation. */
  | { readonly kind: "advance"; readonly node: NodeId; readonly generation: Generation }
  /** Stores the generation, and then ends all links except the one to `except`. */
  | { readonly kind: "unlink"; readonly generation: Generation; readonly except?: NodeId };

/** A fault of the primary's own copy. The image on a `hung` or `failed` disk may be intact. */
export type OwnFault = ImageFault | { readonly kind: "hung" | "failed"; readonly detail: string };

/** `restarting`: the secondary's agent has announced its restart, which the link outlasts. */
export type HeartbeatResult = "serving" | "refused" | "silent" | "restarting";

/** Whether the other current copy could take over. `unknown` includes a silent node and a sick disk. */
export type PeerHealth = "healthy" | "damaged" | "unknown";

export interface Observation {
  readonly link: "none" | "connected" | "broken";
  readonly nextLink?: "connected" | "broken";
  readonly inFlight: number;
  readonly completed: number;
  readonly failure?: { readonly source: "disk" | "other"; readonly detail: string };
}

export type PrimaryInput =
  | { readonly kind: "timeout" }
  /** `status` is undefined if the mount is gone. */
  | { readonly kind: "observed"; readonly status: Observation | undefined }
  /** `response` is undefined if no leader responded. The request may then still be applied. */
  | {
      readonly kind: "response";
      readonly response: CopiesResponse | undefined;
      /** The second copy must not move until the two copies are compared. */
      readonly awaitsVerification?: boolean;
    }
  | { readonly kind: "checked"; readonly fault: OwnFault | undefined }
  | { readonly kind: "peer-checked"; readonly health: PeerHealth }
  | { readonly kind: "heartbeat"; readonly node: NodeId; readonly result: HeartbeatResult }
  | { readonly kind: "task-ended"; readonly id: number; readonly error?: string }
  | { readonly kind: "checkpoint-ended"; readonly error?: string }
  | { readonly kind: "upkeep-ended"; readonly error?: string }
  /** The unmount begins. */
  | { readonly kind: "closing" };

/** Each effect up to `upkeep` has a result. Except for tasks, at most one of each kind is in flight. */
export type PrimaryEffect =
  | { readonly kind: "observe" }
  | { readonly kind: "request"; readonly request: CopiesRequest }
  | { readonly kind: "heartbeat"; readonly node: NodeId }
  | { readonly kind: "checkpoint" }
  | { readonly kind: "check"; readonly probes: boolean }
  | { readonly kind: "check-peer"; readonly node: NodeId }
  | { readonly kind: "task"; readonly id: number; readonly task: Task }
  /** Grows the image, and the current copy on `node`. With `discards`, has any third copy set aside. */
  | {
      readonly kind: "upkeep";
      readonly sizeBytes: number;
      readonly node: NodeId | undefined;
      readonly discards: boolean;
    }
  /** The replica may start. */
  | { readonly kind: "ready" }
  | { readonly kind: "link-lost"; readonly cause: string }
  /** Aborts the mount, and ends the replica (V8). This is the machine's last effect. */
  | { readonly kind: "fail"; readonly cause: string; readonly fault: OwnFault | undefined };
