/** Status updates that cohort members send to a node that serves a watch. */
import type { HistoryEvent } from "../cohort/event.ts";
import type { GroupId } from "../ids.ts";
import type { WatchedDeployment } from "./stream.ts";
import type { DocumentView } from "../storage/document.ts";

/** One cohort member's report on the state of its deployment. */
export interface StatusUpdate {
  readonly group: GroupId;
  readonly epoch: number;
  /**
   * The epoch at which a user created the deployment. Recovered lineages inherit this epoch, which ranks them
   * against a deployment that was created again under the same name.
   */
  readonly firstEpoch: number;
  readonly index: number;
  /** The total number of events that the history has ever had. */
  readonly historyCount: number;
  /** False if the member knows no leader, or the deployment is deleted. */
  readonly isSteward: boolean;
  /** A hash of the deployment state in `is`. */
  readonly digest: string;
  readonly is: WatchedDeployment;
  /** Set for a document's cohort. */
  readonly document?: DocumentView;
}

/**
 * Identifies one history event by its lineage and its number within that lineage. In a `Bookmark`, an entry
 * means that the watch client has the lineage's events up to that event.
 */
export interface LineId {
  readonly lineage: string;
  readonly count: number;
  /** Whether this is the last event of a deleted deployment. */
  readonly isEnd: boolean;
  /**
   * Short checksums of the latest events up to this event, newest first. Set if the event was read from a
   * lineage that inherited it in a recovery. The original lineage uses the checksums to find where the two
   * histories diverged.
   */
  readonly trail?: string;
}

/**
 * A watch client's resume position in a history: one position for each lineage that the client has read, in
 * the order in which the client first saw the lineages.
 */
export type Bookmark = readonly LineId[];

/** The next events of a history for one watch client. */
export interface Excerpt {
  /** The client's position after any skipped events, just before `lines`. */
  readonly passed: Bookmark;
  readonly lines: readonly { readonly event: HistoryEvent; readonly mark: LineId }[];
  /** Whether the client has missed earlier events that are no longer retained. */
  readonly hasGap: boolean;
  /** Whether the client has read this lineage or one of its ancestors. */
  readonly isRelated: boolean;
}
