/**
 * Protects an add-on from a store that exists before it is added. Editors can write a store that no add-on
 * owns, and the add-on would act on their values with its own permissions. `muster remove` therefore writes a
 * marker as the last value, under a key that only operators can write.
 */
import { ProblemError } from "../../model/problems/problem.ts";
import { hasRoleIn } from "../../model/permissions/caller.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { removalMarkerKey, type StoreKey, type ValueView } from "../../model/storage/store.ts";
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

/** Throws when the store has values that an editor may have written. */
export async function refuseForeignStore(client: MusterClient, store: StoreKey): Promise<void> {
  const newest = (await valuesOf(client, store)).toSorted((a, b) => b.version - a.version)[0];
  if (newest === undefined || newest.key === removalMarkerKey) return;
  // The agent will reject the declaration anyway if the caller is not an operator.
  if ((await client.self()).role !== "operator") return;
  const { access } = await client.access();
  if (!access.some((grant) => grant.role === "editor" && hasRoleIn(grant, "editor", store.namespace))) return;
  const name = deploymentName(store);
  throw new ProblemError({
    code: "conflict",
    message: `the store ${name} has values that an editor of ${store.namespace} may have written, and the add-on would use them; nothing was changed`,
    next: `delete them with muster store delete ${name}, or check them with muster store ls ${name} and add --keep-data`,
  });
}

async function valuesOf(client: MusterClient, store: StoreKey): Promise<readonly ValueView[]> {
  try {
    return (await client.stores.values(store)).values;
  } catch (error) {
    if (error instanceof ProblemError && error.problem.code === "not-found") return [];
    throw error;
  }
}

function ignoreRefusal(error: unknown): undefined {
  if (error instanceof ProblemError) return undefined;
  throw error;
}
