/**
 * Detects data that may have started empty since its last backup. A backup of such data would become the latest one,
 * and retention would remove the real data.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { localSharedVolumesOf } from "../../client/queries/backup-coverage.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { RunContext } from "../addon.ts";
import { abandonedKey } from "./requests.ts";
import type { Backup } from "./restic/repository.ts";
import { backupsFor } from "./restore-plan.ts";

/** Returns why the data may be empty, or undefined. `earlier` has the complete backups, newest first. */
export async function discontinuityOf(
  { of, sharedVolumes, lineage, node }: Pick<Backup, "of" | "sharedVolumes" | "lineage" | "node">,
  earlier: readonly Backup[],
  abandonedAtMs: (data: DataRef) => Promise<number>,
): Promise<string | undefined> {
  for (const data of [of, ...sharedVolumes.map((volume) => ({ namespace: of.namespace, volume }))]) {
    const backups = backupsFor(earlier, data);
    if (backups.length === 0) continue;
    const last = backups.find((one) => one.lineage === lineage || one.node === node);
    if (last === undefined) return "the repository's backups are from another installation";
    if (last.node !== node && (await abandonedAtMs(data)) > last.atMs)
      return "lost data was abandoned after the last backup";
  }
  return undefined;
}

/**
 * Returns when a deployment with this data last gave up a lost node's volumes, or 0. The add-on's store keeps the
 * time, because newer events push the event out of the deployment's history.
 */
export async function lastAbandonmentMs(
  { client, self, signal }: Pick<RunContext, "client" | "self" | "signal">,
  data: DataRef,
  lineage: string,
): Promise<number> {
  const key = abandonedKey(data, lineage);
  const storedMs = Number(new TextDecoder().decode((await client.stores.get(self, key))?.bytes));
  const foundMs = await abandonmentInHistoryMs(client, data, signal);
  if (storedMs >= foundMs) return storedMs;
  await client.stores.put(self, key, String(foundMs));
  return foundMs;
}

async function abandonmentInHistoryMs(
  client: MusterClient,
  { namespace, name, volume = "" }: DataRef,
  signal: AbortSignal,
): Promise<number> {
  let lastMs = 0;
  for (const { spec, status } of (await client.deployments(namespace)).filter(isKnown)) {
    const hasData =
      spec.name === name || heldVolumeOf(spec) === volume || localSharedVolumesOf(spec).includes(volume);
    if (!hasData || status !== "active") continue;
    for await (const { reason, atMs } of client.events(spec, { follow: false, sinceIndex: 0, signal }))
      if (reason === "data-abandoned" || reason === "no-usable-copy") lastMs = Math.max(lastMs, atMs);
  }
  return lastMs;
}
