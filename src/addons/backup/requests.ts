/** The requests of the CLI to the add-on, which are keys in its store. Only operators can write them. */
import type { MusterClient } from "../../client/muster-client.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import type { Instance } from "../addon.ts";
import { ensureLineage } from "./lineage.ts";

const suffixOf = (data: DataRef): string => formatData(data).replaceAll("/", ".");

export const runPrefix = "run:";

/** Requests a backup. The add-on removes the key after it has saved the result in its status. */
export const runKey = (data: DataRef): string => runPrefix + suffixOf(data);

/** States that the data succeeds the repository's backups. A restored store's keys have another lineage. */
export const acceptKey = (data: DataRef, lineage: string): string => `accept:${lineage}:${suffixOf(data)}`;

/** The add-on itself writes this key, when it finds that the data was abandoned. */
export const abandonedKey = (data: DataRef, lineage: string): string => `lost:${lineage}:${suffixOf(data)}`;

/** Like `abandonedKey`, but with the times of all recent abandonments. 0.4.0 knows only the highest time. */
export const abandonmentsKey = (data: DataRef, lineage: string): string =>
  `losses:${lineage}:${suffixOf(data)}`;

export async function acceptData(client: MusterClient, self: Instance, data: DataRef): Promise<void> {
  await client.stores.put(self, acceptKey(data, await ensureLineage(client, self)), "");
}
