/** The leader's side of a `StorageRequest`. A request that changes nothing adds nothing to the log. */
import {
  needsEntry,
  storageResponse,
  type StorageChange,
} from "../../../core/cohort/storage/slot-storage.ts";
import type { StorageResponse } from "../../../model/storage/slot-storage.ts";
import { internalRequestId } from "../../../core/cohort/lineages/inherited-requests.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import type { CohortMember } from "../cohort-member.ts";

/** Returns undefined unless a quorum confirms that `member` leads, by a commit or by ReadIndex. */
export async function serveStorageRequest(
  member: CohortMember,
  change: StorageChange,
): Promise<StorageResponse | undefined> {
  const { state } = member;
  if (state === undefined || !member.isCurrentLeader) return undefined;
  // A retry shares the entry of a request that is still being replicated.
  const isConfirmed = needsEntry(state, change)
    ? (
        await member.change(
          internalRequestId(sha256Hex(JSON.stringify([state.group, state.index, change]))),
          change,
        )
      ).ok
    : await member.confirmations.confirmLeadership();
  return isConfirmed && member.state !== undefined ? storageResponse(member.state, change) : undefined;
}
