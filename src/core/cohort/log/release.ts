/** Starts to release promises, for a `release` entry or as part of another entry. */
import { type Cause, causeText } from "../../../model/causes/cause.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { isServing } from "../state.ts";
import { note, type Draft } from "./draft.ts";

export function applyRelease(
  draft: Draft,
  change: { readonly promises: readonly PromiseId[]; readonly reason: Cause },
): void {
  for (const id of change.promises) {
    const promise = draft.promises.get(id);
    if (promise === undefined || !isServing(promise)) continue;
    draft.promises.set(id, {
      ...promise,
      stage: "releasing",
      sinceMs: draft.atMs,
    });
    note(draft, { kind: "releasing", cause: change.reason }, promise);
  }
}

/** Returns whether the promise still served. Its slot then waits for its turn, like a new slot. */
export function applyReplaceReplica(draft: Draft, id: PromiseId): boolean {
  const promise = draft.promises.get(id);
  if (promise === undefined || !isServing(promise)) return false;
  applyRelease(draft, { promises: [id], reason: causeText("replacement-requested") });
  draft.startedSlots = draft.startedSlots?.filter((slot) => slot !== promise.replica);
  return true;
}
