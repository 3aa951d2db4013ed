/** The requests of the CLI to the add-on, which are keys in its store. Only operators can write them. */
import type { MusterClient } from "../../client/muster-client.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import type { Instance } from "../addon.ts";

const suffixOf = (data: DataRef): string => formatData(data).replaceAll("/", ".");

export const runPrefix = "run:";

/** Requests a backup. The add-on removes the key after it has saved the result in its status. */
export const runKey = (data: DataRef): string => runPrefix + suffixOf(data);

/** States that the data succeeds the repository's backups. A restored store's keys have another lineage. */
export const acceptKey = (data: DataRef, lineage: string): string => `accept:${lineage}:${suffixOf(data)}`;

/** Returns an ID that changes when the add-on is reinstalled, recovered, or restored into a new fleet. */
export async function lineageOf(client: MusterClient, self: Instance): Promise<string> {
  const { group } = await client.cohort(self);
  return group.slice(group.indexOf(".") + 1);
}

export async function acceptData(client: MusterClient, self: Instance, data: DataRef): Promise<void> {
  await client.stores.put(self, acceptKey(data, await lineageOf(client, self)), "");
}
