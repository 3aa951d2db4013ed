/**
 * Protection of a new add-on from values that are already in its key-value store. Editors can write to a
 * store while no add-on owns it, and the add-on would then act on their values with its own, greater
 * permissions.
 *
 * `muster remove` therefore writes a removal marker under a key that only operators can write. If the marker
 * is still the newest value at the next `muster add`, the store was not changed in between.
 */
import { ignoreRefusal, ProblemError, hasCode } from "../../model/problems/problem.ts";
import { editorOf } from "../../model/permissions/earlier-holders.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import {
  leaseStoreName,
  lineageKey,
  removalMarkerKey,
  type StoreKey,
  type ValueView,
} from "../../model/storage/store.ts";
import type { MusterClient } from "../../client/muster-client.ts";

export async function markRemoval(client: MusterClient, store: StoreKey): Promise<void> {
  // A full store rejects the marker. The next `muster add` then requires --keep-data.
  await client.stores.put(store, removalMarkerKey, "").catch(ignoreRefusal);
}

export async function unmarkRemoval(client: MusterClient, store: StoreKey): Promise<void> {
  // Failures are ignored, because a leftover marker is harmless.
  const marker = await client.stores.get(store, removalMarkerKey).catch(ignoreRefusal);
  if (marker !== undefined) await client.stores.remove(store, removalMarkerKey).catch(ignoreRefusal);
}

/**
 * Throws if the store has values that an editor may have written: its newest value is not the removal marker,
 * and the namespace has an editor.
 */
export async function refuseForeignStore(client: MusterClient, store: StoreKey): Promise<void> {
  // This store is shared with editors, and its add-on trusts none of its values.
  if (store.name === leaseStoreName) return;
  const values = await valuesOf(client, store);
  const newest = values.toSorted((a, b) => b.version - a.version)[0];
  if (newest === undefined || newest.key === removalMarkerKey) return;
  // Only an operator can install an add-on. Skip this check for other callers, so that they get the agent's
  // permission error.
  if ((await client.self()).role !== "operator") return;
  if (editorOf(store.namespace, (await client.access()).access) === undefined) return;
  const name = deploymentName(store);
  throw new ProblemError({
    code: "conflict",
    message: `the store ${name} has values that an editor of ${store.namespace} may have written, and the add-on would use them; nothing was changed`,
    next: values.some(({ key }) => key === lineageKey)
      ? `review the values with muster store ls ${name}, and retry with --keep-data; after muster store delete ${name}, the add-on would no longer count its earlier backups as its own`
      : `delete the values with muster store delete ${name}, or review them with muster store ls ${name} and retry with --keep-data`,
  });
}

async function valuesOf(client: MusterClient, store: StoreKey): Promise<readonly ValueView[]> {
  try {
    return (await client.stores.values(store)).values;
  } catch (error) {
    if (hasCode(error, "not-found")) return [];
    throw error;
  }
}
