/**
 * The gap that a new leader leaves in fences, value versions and fencing tokens after an outage. A restored disk and
 * a lagging voter can elect a leader that lacks entries, and that leader must not issue their numbers again (rule C12
 * in docs/internals/protocols/consensus.md).
 */
import type { NodeId } from "../../../model/ids.ts";
import { isStore } from "../../../model/storage/store.ts";
import type { KnownFleet } from "../fleet.ts";
import { fenceOfEpoch } from "../locks/apply-locks.ts";
import type { NumberGap } from "./commands.ts";
import type { Draft } from "./draft.ts";
import { emptyStore, nextVersion } from "../store/state.ts";
import type { CohortState } from "../state.ts";

/** A member that knows no leader for this long may have missed a rollback. An ordinary failover is faster. */
export const outageMs = 3_000;
const gap = 1_000;

/** Returns the field for the `steward` entry of a leader that was elected after an outage. */
export function gapField(
  state: CohortState,
  fleet: KnownFleet,
  learners: readonly NodeId[] = [],
): { readonly gap?: NumberGap } {
  if (state.spec.guarantee === undefined) return {};
  if (![...state.voters, ...learners].every((node) => fleet.alive.has(node))) return { gap: "all" };
  return isStore(state.spec) ? { gap: "fences" } : {};
}

export function applyGap(draft: Draft, kind: NumberGap): void {
  const { locks, epoch, atMs, store = emptyStore } = draft;
  // The clock helps if the lost entries contain a gap too.
  if (locks?.epoch === epoch)
    draft.locks = { ...locks, fence: Math.max(locks.fence, fenceOfEpoch(epoch, atMs)) + gap };
  if (kind === "fences") return;
  if (isStore(draft.spec)) draft.store = { ...store, version: nextVersion(store, epoch) + gap };
  else draft.nextOrdinal += gap;
}
