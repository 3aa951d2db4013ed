import { assert } from "../../model/assert.ts";
import type { StoredState } from "./entry-log.ts";
import { emptyConfState, type MemberId } from "./entry.ts";

/**
 * Returns the initial stored state of each voter in a new Raft group: a snapshot at index 1, term 1.
 * Bootstrapping therefore needs no log entries, and all initial voters agree by construction. If `lead` is
 * given, the state also records a vote for `lead`, which can therefore lead the first term without an
 * election.
 */
export function bootstrapState(voters: readonly MemberId[], data: Uint8Array, lead?: MemberId): StoredState {
  const sorted = [...new Set(voters)].sort();
  assert(sorted.length > 0, "a group has at least one voter");
  return {
    hardState: { term: 1, vote: lead, commit: 1 },
    snapshot: { index: 1, term: 1, conf: { ...emptyConfState, voters: sorted }, data },
    entries: [],
    applied: 1,
  };
}

/**
 * Returns the empty stored state of a member that joins an existing Raft group and waits for the leader to
 * contact it.
 */
export function joiningState(): StoredState {
  return { hardState: { term: 0, vote: undefined, commit: 0 }, snapshot: undefined, entries: [], applied: 0 };
}
