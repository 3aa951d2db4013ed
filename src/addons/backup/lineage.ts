/**
 * The ID that tells an add-on's own backups from those of another fleet. The ID is that of the add-on's first Raft
 * group. The store keeps it, because each recovery after a quorum loss starts a new group.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { lineageKey } from "../../model/storage/store.ts";
import type { Instance } from "../addon.ts";

/** Returns the lineage, and stores it at its first use. */
export async function ensureLineage(client: MusterClient, self: Instance): Promise<string> {
  const lineage = (await storedLineage(client, self, false)) ?? (await currentGroup(client, self));
  await client.stores.put(self, lineageKey, lineage);
  return lineage;
}

/** Needs no quorum of the store, because a restore must work while machines are lost. */
export async function readLineage(client: MusterClient, self: Instance): Promise<string> {
  return (await storedLineage(client, self, true).catch(ignoreRefusal)) ?? currentGroup(client, self);
}

async function storedLineage(
  client: MusterClient,
  self: Instance,
  stale: boolean,
): Promise<string | undefined> {
  const value = await client.stores.get(self, lineageKey, { stale });
  return value && new TextDecoder().decode(value.bytes);
}

async function currentGroup(client: MusterClient, self: Instance): Promise<string> {
  const { group } = await client.cohort(self);
  return group.slice(group.indexOf(".") + 1);
}
