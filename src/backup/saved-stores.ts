/** Collects the contents of a fleet's key-value stores for a backup. */
import { ignoreNotFound, ProblemError } from "../model/problems/problem.ts";
import { storeName, storeLabelPrefix, type SavedStore } from "../model/storage/store.ts";
import type { StoreClient } from "../client/store-client.ts";

export interface SavedStores {
  readonly stores: readonly SavedStore[];
  /**
   * Names of the stores whose leader did not respond, and which were saved from another cohort member's
   * possibly outdated state.
   */
  readonly stale: readonly string[];
  readonly missing: readonly string[];
}

/**
 * Returns the contents of all stores. Throws ProblemError if a store's leader does not respond, unless
 * `isPartial` is set.
 */
export async function savedStores(client: StoreClient, isPartial: boolean): Promise<SavedStores> {
  const result = {
    stores: new Array<SavedStore>(),
    stale: new Array<string>(),
    missing: new Array<string>(),
  };
  for (const key of await client.list()) {
    const label = `${storeLabelPrefix}${storeName(key)}`;
    try {
      const saved = await client.saved(key, { stale: isPartial }).catch(ignoreNotFound);
      if (saved !== undefined) result.stores.push(saved.store);
      if (saved?.isStale === true) result.stale.push(label);
    } catch (error) {
      if (!(error instanceof ProblemError) || !["no-quorum", "no-steward"].includes(error.problem.code))
        throw error;
      const message = `no backup was written: ${error.problem.message}`;
      const next = "bring the store's voters back online, or use --partial to back up the available data";
      if (!isPartial) throw new ProblemError({ code: error.problem.code, message, next });
      result.missing.push(label);
    }
  }
  return result;
}
