/** The result of reading a record from its directory nodes. */
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";

/** Throws if too few nodes have responded to the read of an index. */
export type IndexCheck = (key: string, read: Witnessed) => void;

/** The nodes behind a read, which decide whether an empty result proves that there is no record. */
export interface Witnessed {
  readonly respondents: readonly NodeId[];
  /** With a partial view, the nodes that would store the record if all machines were up. */
  readonly witnesses?: readonly MemberRecord[] | undefined;
  /** If there is no record, an object of this name may still have existed, in this epoch at most. */
  readonly evictedEpoch?: number | undefined;
}

/** The result of reading a record from its directory nodes. */
export interface Found<Entry> extends Witnessed {
  /** Includes tombstones. Empty if no responding directory node has the record. */
  readonly entries: readonly Entry[];
  /** True if all directory nodes responded. */
  readonly isComplete: boolean;
}
