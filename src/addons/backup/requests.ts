/** The requests of the CLI to the add-on, which are keys in its store. Only operators can write them. */
import type { MusterClient } from "../../client/muster-client.ts";
import { sleep } from "../../client/sleep.ts";
import type { DataIdentities, DataIdentity } from "../../model/storage/data-identity.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import type { Instance } from "../addon.ts";
import { ensureLineage } from "./lineage.ts";

export interface Request {
  readonly key: string;
  readonly version: number;
  /** In the acceptance that a restore has written: the identities of the restored volumes. */
  readonly restored?: readonly DataIdentity[];
}

const suffixOf = (data: DataRef): string => formatData(data).replaceAll("/", ".");

export const runPrefix = "run:";
const acceptPrefix = "accept:";
const gatherMs = 200;

const isRun = ({ key }: Pick<Request, "key">): boolean => key.startsWith(runPrefix);

/** Requests a backup. The add-on removes the key after it has saved the result in its status. */
export const runKey = (data: DataRef): string => runPrefix + suffixOf(data);

/** States that the data succeeds the repository's backups. A restored store's keys have another lineage. */
export const acceptKey = (data: DataRef, lineage: string): string =>
  `${acceptPrefix}${lineage}:${suffixOf(data)}`;

/** Holds the time of a single abandonment. Nothing writes this key, but an existing store can have it. */
export const singleAbandonmentKey = (data: DataRef, lineage: string): string =>
  `lost:${lineage}:${suffixOf(data)}`;

/** Holds the times of the recent abandonments of the data. The add-on itself writes this key. */
export const abandonmentsKey = (data: DataRef, lineage: string): string =>
  `losses:${lineage}:${suffixOf(data)}`;

/** Without `restored`, accepts whatever data the next backup finds. */
export async function acceptData(
  client: MusterClient,
  self: Instance,
  data: DataRef,
  restored?: DataIdentities,
): Promise<void> {
  const value = restored === undefined ? "" : ["restored", ...Object.values(restored)].join(" ");
  await client.stores.put(self, acceptKey(data, await ensureLineage(client, self)), value);
}

/** Writes new bytes, because the same bytes would get no new version, and a running round would remove the request. */
export async function requestBackup(
  client: Pick<MusterClient, "stores">,
  self: Instance,
  key: string,
): Promise<number> {
  return (await client.stores.put(self, key, crypto.randomUUID())).version;
}

/** Returns the keys of the add-on's store. */
export async function readRequests(
  client: Pick<MusterClient, "stores">,
  self: Instance,
): Promise<readonly Request[]> {
  const requests: Request[] = [];
  let { values } = await client.stores.values(self);
  // One command writes several keys, and its data belongs in one round.
  for (let seen = 0; seen < values.filter(isRun).length; { values } = await client.stores.values(self)) {
    seen = values.filter(isRun).length;
    await sleep(gatherMs);
  }
  for (const { key, version, bytes } of values)
    if (key.startsWith(acceptPrefix) && bytes > 0) {
      const text = new TextDecoder().decode((await client.stores.get(self, key))?.bytes);
      requests.push({ key, version, restored: text.split(" ").slice(1) });
    } else requests.push({ key, version });
  return requests;
}
