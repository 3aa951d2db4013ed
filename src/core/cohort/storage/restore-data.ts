/** Applies `restore-data`, which binds slots to the node with their restored data. No slot is ever free between. */
import { causeText } from "../../../model/causes/cause.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { note, type Draft } from "../log/draft.ts";
import { applyRelease } from "../log/release.ts";
import { isOccupying, type PromiseRecord } from "../state.ts";
import { isReplicatedSlot } from "./forget-copies.ts";
import { deleteCopies } from "./records.ts";

export interface RestoreData {
  readonly kind: "restore-data";
  /** The node with the restored plain volumes, which starts no replica on them until this entry is applied. */
  readonly node: NodeId;
  readonly slots: readonly number[];
  /** The nodes whose data the user abandons. */
  readonly lost: readonly NodeId[];
}

/** Returns a problem, and changes nothing, if a slot may have other data. A repeated entry succeeds too. */
export function applyRestoreData(draft: Draft, change: RestoreData): Problem | undefined {
  const { node, slots } = change;
  if (slots.some((slot) => hasOtherData(draft, slot, change)))
    return { code: "conflict", message: `a replica of ${deploymentName(draft.spec)} has other data by now` };
  for (const replica of slots) {
    const cause = causeText("data-restored", { replica });
    const isReplicated = isReplicatedSlot(draft, replica);
    for (const promise of promisesOf(draft, replica)) {
      if (promise.node === node && !isReplicated) continue;
      draft.promises.set(promise.id, { ...promise, isLeftBehind: true });
      if (promise.phase !== "completed") applyRelease(draft, { promises: [promise.id], reason: cause });
    }
    deleteCopies(draft, replica);
    draft.homes = new Map(draft.homes).set(replica, node);
    note(draft, { kind: "declared", node, cause });
  }
  return undefined;
}

function hasOtherData(draft: Draft, slot: number, { node, lost }: RestoreData): boolean {
  // A replica cannot write to replicated volumes before they have a record.
  if (isReplicatedSlot(draft, slot))
    return draft.copies.get(slot)?.current.some((one) => !lost.includes(one)) === true;
  const nodes = [draft.homes.get(slot) ?? node, ...promisesOf(draft, slot).map((promise) => promise.node)];
  return nodes.some((one) => one !== node && !lost.includes(one));
}

function promisesOf({ promises }: Draft, slot: number): readonly PromiseRecord[] {
  return [...promises.values()].filter(
    (promise) => promise.replica === slot && isOccupying(promise) && promise.isLeftBehind !== true,
  );
}
