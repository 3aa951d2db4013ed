/** Status updates that cohort members send to a node that serves a watch. */
import type { HistoryEvent } from "../cohort/event.ts";
import type { GroupId } from "../ids.ts";
import type { WatchedDeployment } from "./stream.ts";

/** One member's report on its cohort. */
export interface StatusUpdate {
  readonly group: GroupId;
  readonly epoch: number;
  /** The epoch of the lineage that a user created, as long as the cohort is ranked by that lineage. */
  readonly firstEpoch: number;
  readonly index: number;
  /** The total number of events that the history has ever had. */
  readonly historyCount: number;
  /** False if the member knows no leader, or the deployment is deleted. */
  readonly isSteward: boolean;
  /** The digest of `is`. */
  readonly digest: string;
  readonly is: WatchedDeployment;
}

/**
 * Identifies one history event. In a bookmark, it means that the reader has that lineage's events up to this
 * one.
 */
export interface LineId {
  readonly lineage: string;
  readonly count: number;
  /** Whether this is the last event of a deleted deployment. */
  readonly isEnd: boolean;
  /**
   * For an event that was read in a descendant of its lineage: short digests of the events up to it, newest
   * first.
   */
  readonly trail?: string;
}

/** One position for each lineage that a reader has read, in the order in which it encountered them. */
export type Bookmark = readonly LineId[];

/** The next events of a history for one reader. */
export interface Excerpt {
  /** The position after the events that the reader skips. */
  readonly passed: Bookmark;
  readonly lines: readonly { readonly event: HistoryEvent; readonly mark: LineId }[];
  /** Whether the reader lacks earlier events that are no longer retained. */
  readonly hasGap: boolean;
  /** Whether the reader has read this lineage or one of its ancestors. */
  readonly isRelated: boolean;
}
