/** The lines of other commands about data without backups. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { isBackupAddOn } from "../../../client/queries/backup-status.ts";
import { findEndedBackups } from "../../../client/queries/ended-backups.ts";
import { listStores } from "../../../client/queries/store-quorum.ts";
import { formatEndedBackups, formatStoppedBackups } from "../../../format/backup-advice.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { EndedBackups, StoreKey } from "../../../model/storage/store.ts";
import { keptVolumesOf } from "../../../model/storage/volumes.ts";

function endedLine(ended: EndedBackups): string {
  const { what, next } = formatEndedBackups(ended);
  return `${what}; ${next}`;
}

export const asWarnings = (lines: readonly string[]): string =>
  lines.map((line) => `warning: ${sanitize(line)}\n`).join("");

/** Names the ended backups, and each stopped add-on whose namespace still has a deployment that writes data. */
export function missingBackupLines(
  ended: readonly EndedBackups[],
  deployments: readonly ListedDeployment[],
): readonly string[] {
  const views = deployments.filter(isKnown);
  const hasWriters = (namespace: string): boolean =>
    views.some(
      ({ spec, desired }) =>
        spec.namespace === namespace && desired > 0 && keptVolumesOf(spec).some(({ mounts }) => mounts),
    );
  const stopped = views.filter((one) => isBackupAddOn(one) && one.desired === 0 && hasWriters(one.namespace));
  return [...ended.map(endedLine), ...stopped.map(formatStoppedBackups)];
}

/** Returns the problems that the backup add-ons report. */
export function reportedBackupLines(deployments: readonly ListedDeployment[]): readonly string[] {
  const problems = deployments
    .filter(isKnown)
    .filter(isBackupAddOn)
    .flatMap((view) =>
      view.replicas
        .flatMap(({ problems: own = [] }) => own)
        .map(({ message, next }) => `${deploymentName(view)}: ${message}${next ? `; ${next}` : ""}`),
    );
  return [...new Set(problems)];
}

/** Returns a line for each backup add-on among the deleted deployments, by its name. Never rejects. */
export async function deletedAddOnLines(
  client: MusterClient,
  deleted: readonly StoreKey[],
): Promise<ReadonlyMap<string, string>> {
  const lines = new Map<string, string>();
  for (const [namespace, keys] of Map.groupBy(deleted, (key) => key.namespace)) {
    const found = await client.stores
      .list(namespace)
      .then((stores) => stores.filter((store) => keys.some(({ name }) => name === store.name)))
      .then((stores) => findEndedBackups(client, stores, []))
      .catch(() => []);
    for (const ended of found) lines.set(deploymentName(ended.addOn), endedLine(ended));
  }
  return lines;
}

/** Returns the advice for a namespace whose backups have ended, if they have. */
export async function resumeAdvice(
  client: MusterClient,
  namespace: string | undefined,
): Promise<string | undefined> {
  const stores = await listStores(client, namespace);
  const [ended] = await findEndedBackups(client, stores, await client.deployments(namespace));
  return ended && endedLine(ended);
}
