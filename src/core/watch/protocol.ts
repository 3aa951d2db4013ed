/**
 * Inputs and effects of the state machine that serves watch streams. A reader is a watch client. A line is
 * one message of a watch stream. A source is a node that sends status updates about the cohorts to which it
 * belongs. The invariants are in docs/internals/protocols/watch.md.
 */
import type { DeploymentName, GroupId, NodeId } from "../../model/ids.ts";
import type { NamespaceView } from "../../model/network/network-views.ts";
import type { UsageView } from "../../model/usage/usage.ts";
import type { NodeView } from "../../model/views.ts";
import type { Bookmark, StatusUpdate, Excerpt } from "../../model/watch/status-update.ts";
import type { KnownVersions, WatchKind, WatchLine } from "../../model/watch/stream.ts";
import type { Origin, Position } from "./position.ts";
import { documentPrefix } from "../../model/storage/document.ts";

export const watchTimes = {
  /** Debounce delay. Inputs within this time are processed together. */
  sweepMs: 10,
  /**
   * Longest time for which an unresponsive node or the directory can delay the `synced` message, which ends
   * the initial state.
   */
  patienceMs: 1_000,
  /**
   * Time without a leader before a deployment is reported as possibly stale (`unsure`). Most elections finish
   * sooner.
   */
  graceMs: 3_000,
  /** Initial delay between directory lookups of one name. The delay doubles up to `maxRetryDelayMs`. */
  firstRetryDelayMs: 100,
  maxRetryDelayMs: 16_000,
  /**
   * Delay between lookups of a name that the directory does not know. Applies until the name appears in the
   * directory's list of deployments.
   */
  unknownRetryDelayMs: 120_000,
  /** Delay before the directory is queried after a deployment has lost its leader. */
  electionMs: 2_000,
  /**
   * Time for which a deleted deployment is remembered. Longer than the time for which cohort members keep
   * serving the deployment's history.
   */
  forgetMs: 120_000,
} as const;

export type ReaderId = number;

export interface WatchSubscription {
  readonly kinds: readonly WatchKind[];
  /** The namespaces to watch. Undefined means all. */
  readonly namespaces: readonly string[] | undefined;
  readonly have: KnownVersions;
  readonly tail: number | undefined;
}

/** A status update and the cohort member that sent it. */
export interface MemberUpdate {
  readonly node: NodeId;
  readonly statusUpdate: StatusUpdate;
}

/** The result of a directory lookup for one name. */
export interface DirectoryLookup {
  readonly record: (Origin & { readonly isDeleted: boolean }) | undefined;
  /** True if at least half of the directory nodes responded. */
  readonly isMajority: boolean;
  /** True if a directory node did not respond, or a member of this node's view is suspect or dead. */
  readonly mayBePartitioned?: boolean;
  readonly voters?: readonly NodeId[] | undefined;
  /** The log index of a leader that a quorum has confirmed during the lookup. */
  readonly confirmed?: Pick<Position, "lineage" | "index"> | undefined;
}

/**
 * The known objects of one kind. If `isComplete` is true, the list is complete, so missing objects have been
 * deleted.
 */
export interface Listing<View> {
  readonly items: ReadonlyMap<string, { readonly version: string; readonly is: View }>;
  readonly isComplete: boolean;
  /** As in `NodeLine`. */
  readonly fleetSize?: number | undefined;
}

/**
 * The progress of a source node's initial status updates: none received (`awaited`), some received
 * (`telling`), or all received (`whole`).
 */
export type SourceStage = "awaited" | "telling" | "whole";

export interface HistoryRead {
  readonly reader: ReaderId;
  readonly name: DeploymentName;
  readonly memberUpdate: MemberUpdate;
  readonly bookmark: Bookmark;
  readonly tail: number | undefined;
}

export type WatchInput =
  /** Carries the wall-clock time for heartbeat messages. */
  | { readonly kind: "timeout"; readonly wallMs: number }
  | { readonly kind: "open"; readonly reader: ReaderId; readonly wish: WatchSubscription }
  /** The watch client has consumed its previous messages and is waiting for more. */
  | { readonly kind: "ready"; readonly reader: ReaderId }
  | { readonly kind: "close"; readonly reader: ReaderId }
  | {
      readonly kind: "source";
      readonly node: NodeId;
      readonly stage: SourceStage;
      readonly bulletins: readonly StatusUpdate[];
      /** Cohorts for which the node has stopped sending status updates. */
      readonly withdrawn: readonly GroupId[];
    }
  /** The connection to a source node is lost, so all status updates from that node are discarded. */
  | { readonly kind: "source-lost"; readonly node: NodeId }
  /** The deployments that the directory lists. */
  | { readonly kind: "census"; readonly names: readonly DeploymentName[] }
  /** The response to `ask`, sent exactly once. */
  | { readonly kind: "found"; readonly name: DeploymentName; readonly finding: DirectoryLookup }
  /**
   * The response to `read`, sent exactly once. `excerpt` is undefined if the cohort member did not respond.
   */
  | { readonly kind: "excerpt"; readonly read: HistoryRead; readonly excerpt: Excerpt | undefined }
  | { readonly kind: "nodes"; readonly listing: Listing<NodeView> }
  | { readonly kind: "namespaces"; readonly listing: Listing<NamespaceView> }
  | { readonly kind: "usage"; readonly usage: UsageView };

export type WatchEffect =
  /** Send messages to a watch client. Emitted at most once per `ready` input. */
  | { readonly kind: "tell"; readonly reader: ReaderId; readonly lines: readonly WatchLine[] }
  /** Look the name up. With `leader`, also have that leader confirm its log index. */
  | { readonly kind: "ask"; readonly name: DeploymentName; readonly leader?: MemberUpdate | undefined }
  | { readonly kind: "read"; readonly read: HistoryRead }
  /** A deployment was created or deleted. */
  | { readonly kind: "names-changed" };

export function namespaceIn(name: DeploymentName): string {
  return name.slice(0, name.indexOf("/"));
}

/** Returns whether `NAMESPACE/NAME` names the cohort of a document. */
export function isDocumentCohort(name: DeploymentName): boolean {
  return name.includes(`/${documentPrefix}`);
}
