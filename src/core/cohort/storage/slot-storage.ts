/** The log entry for a `StorageRequest`, and the response that the state gives to one. */
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { storageBytesDefault } from "../../../model/storage/replication.ts";
import type { StorageRequest, StorageResponse } from "../../../model/storage/slot-storage.ts";
import { openDraft, type Draft } from "../log/draft.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";
import { applyCopiesRequest } from "./apply-copies.ts";

export interface StorageChange {
  readonly kind: "storage";
  /** The caller. */
  readonly node: NodeId;
  readonly promise: PromiseId;
  readonly request: StorageRequest;
}

/** Returns whether anything changed. Only the promise that occupies a slot can change the slot's records. */
export function applyStorage(draft: Draft, change: StorageChange): boolean {
  const holder = holderOf(draft, change);
  return holder !== undefined && applyCopiesRequest(draft, holder, change.request);
}

/** Returns whether the request would change `state`. The leader logs no other request. */
export function needsEntry(state: CohortState, change: StorageChange): boolean {
  return applyStorage(openDraft(state, state.index + 1, { atMs: 0, actor: change.node }), change);
}

export function storageResponse(state: CohortState, change: StorageChange): StorageResponse {
  const slot = state.promises.get(change.promise)?.replica ?? -1;
  const { spec, rollout } = state;
  // After `copies` is removed, the primary keeps its settings until the export.
  const settings = spec.template.copies === undefined ? rollout?.aroundCopies : spec;
  const { syncEveryMs, verifyEveryMs, storageBytes = storageBytesDefault } = settings ?? {};
  return {
    isHolder: holderOf(state, change) !== undefined,
    ...omitUndefined({ copies: state.copies.get(slot), syncEveryMs, verifyEveryMs }),
    storageBytes,
  };
}

function holderOf(
  { promises }: Pick<CohortState, "promises">,
  { node, promise }: StorageChange,
): PromiseRecord | undefined {
  const record = promises.get(promise);
  return record?.node === node && isOccupying(record) ? record : undefined;
}
