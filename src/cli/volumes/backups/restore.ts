/** `muster volume restore DATA --backup`: downloads a backup into a snapshot, and restores that snapshot. */
import {
  allData,
  canonicalData,
  conditionOf,
  missingVolumesOf,
  targetOf,
  type NamespaceState,
} from "../../../addons/backup/namespace-state.ts";
import { acceptData } from "../../../addons/backup/requests.ts";
import { shortBackupId, type RestoreOptions } from "../../../addons/backup/restic/repository.ts";
import {
  backupsFor,
  isBackupOf,
  pairsOf,
  restoredIdentities,
  type Target,
} from "../../../addons/backup/restore-plan.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import type { DataIdentities } from "../../../model/storage/data-identity.ts";
import { formatData, type DataRef, type RestoreRequest } from "../../../model/storage/snapshot.ts";
import { standsFor } from "../../../model/storage/volumes.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { restoreTarget } from "../snapshots/restore-target.ts";
import { runRestore } from "../snapshots/run-restore.ts";
import { checkBackupOption, chooseBackup, formatSource, refuseMisfit, refuseOwnVolume } from "./choose.ts";
import { withDownload } from "./download.ts";
import { checkEditors } from "./editors.ts";
import {
  findAddOns,
  readCatalog,
  readState,
  type AddOn,
  type FoundBackup,
  type FoundCatalog,
} from "./list.ts";

export type Consent = Pick<RestoreRequest, "forgetLost"> & Pick<RestoreOptions, "skipDamaged">;

/** `id` is `latest` or the start of an ID. */
export async function restoreBackup(
  invocation: Invocation,
  named: DataRef,
  id: string,
  { skipDamaged = false, inPlace = false, ...consent }: Consent & { readonly inPlace?: boolean },
): Promise<void> {
  const { client, context, flags } = invocation;
  checkBackupOption(id);
  const addOns = await findAddOns(client, named.namespace);
  const state = await readState(client, named.namespace);
  const data = canonicalData(state, named);
  refuseSeveralVolumes(state, data);
  // An unfinished restore in place has deleted the data itself.
  if (!inPlace || missingVolumesOf(state, data).length === 0) refuseLost(state, [data], consent);
  const catalog = await readCatalog(client, context, addOns);
  refuseOwnVolume(state, catalog, data);
  const target = targetOf(state, data);
  const backup = await chooseBackup(invocation, catalog, target, id);
  const isOwn = isBackupOf(catalog, target, backup);
  const condition = conditionOf(state, data);
  if (condition === "undeclared" && isOwn) {
    const {
      volumes,
      sharedVolumes: shared,
      identities = {},
    } = catalog.backups.find((one) => one.id === backup.id) ?? backup;
    // The latest backup under a former name is not the data's latest.
    const source = { of: data, volumes, shared, identities: id === "latest" ? {} : identities };
    const present = await restoreTarget(client, source, (to) => `muster volume restore ${to} --backup ${id}`);
    if (present !== data) return restoreBackup(invocation, present, id, { skipDamaged, inPlace, ...consent });
  }
  // The agent knows a shared volume's place without a deployment.
  if (condition === "undeclared" && (data.name !== undefined || !isOwn)) throw undeclared(data, backup);
  refuseMisfit(backup, target);
  if (!isOwn) await checkEditors(invocation, { state, data: backup.of }, { state, data });
  const identified = withIdentities(catalog, state, target, backup);
  let isRestored = false;
  await withDownload(
    invocation,
    identified,
    data,
    { catalog, skipDamaged, ...(inPlace && { inPlace: { isRestored: () => isRestored } }) },
    (request, damagedFiles) =>
      runRestore(
        invocation,
        { ...request, ...consent, replace: true },
        formatSource(backup, data),
        "restored",
        async () => {
          isRestored = true;
          await accept(invocation, addOns, data, await resultingIdentities(invocation, target, identified));
          if (condition !== "present" && missingVolumesOf(state, data).length === 0)
            await printNotes(context, flags, emptyVolumeNotes(catalog, target, backup));
        },
        damagedFiles,
      ),
  );
}

/** Names the backup's ID, because `latest` would refuse if the deployment started empty. */
function undeclared(data: DataRef, backup: FoundBackup): CommandFailure {
  const name = formatData(data);
  return new CommandFailure({
    code: "not-found",
    message: `no deployment has the volumes of ${name}`,
    next: `declare the deployment with replicas: 0, so that it does not start empty, and then run: muster volume restore ${name} --backup ${shortBackupId(backup)}; to only read the files, use muster volume clone`,
  });
}

export const newIdentity = (): string => crypto.getRandomValues(new Uint8Array(8)).toHex();

/** Returns the backup with the identities that its volumes get in the target. */
export function withIdentities(
  { backups }: FoundCatalog,
  state: NamespaceState,
  target: Target,
  backup: FoundBackup,
): FoundBackup {
  const inUse = allData(state, []).flatMap((data) => Object.values(targetOf(state, data).identities));
  return { ...backup, identities: restoredIdentities(backups, target, backup, { inUse, newIdentity }) };
}

/** The node gives a volume a new identity if it has another name than in the backup. */
async function resultingIdentities(
  { client }: Invocation,
  target: Target,
  backup: FoundBackup,
): Promise<DataIdentities> {
  const { data } = target;
  if (
    pairsOf(backup, target)
      .entries()
      .every(([volume, source]) => volume === source)
  )
    return backup.identities ?? {};
  const state = await readState(client.uninterrupted(), data.namespace).catch(() => undefined);
  return state === undefined ? {} : targetOf(state, data).identities;
}

/** Describes the replica's own volumes that a restore into missing data cannot fill. */
export function emptyVolumeNotes({ backups }: FoundCatalog, target: Target, backup: FoundBackup): string[] {
  const { data, volumes = [], sharedVolumes } = target;
  const pairs = pairsOf(backup, target);
  return volumes
    .filter((volume) => !pairs.has(volume) && !sharedVolumes.includes(volume))
    .map((volume) => {
      const other = backupsFor(backups, data).find((one) => one.volumes.includes(volume));
      return `the volume ${volume} of ${formatData(data)} starts empty, because the backup lacks it${other === undefined ? "" : `; ${formatSource(other, data)} has it`}`;
    });
}

/** A deployment with only shared replicated volumes has no backup under its own name. */
export function refuseSeveralVolumes({ views }: NamespaceState, { namespace, name }: DataRef): void {
  const spec = views.find((view) => view.name === name)?.spec;
  const shared = spec === undefined ? [] : standsFor(spec);
  if (shared.length > 1)
    throw usageFailure(
      `${namespace}/${name} uses several replicated volumes, and each has its own backups`,
      `name one of them: ${shared.map((volume) => formatData({ namespace, volume })).join(", ")}`,
    );
}

/** The agent would refuse too, but only after the download. `effect` adds to the description of the flag. */
export function refuseLost(
  state: NamespaceState,
  data: readonly DataRef[],
  { forgetLost }: Consent,
  effect = "",
): void {
  const lost = data.filter((one) => conditionOf(state, one) === "lost");
  if (lost.length > 0 && forgetLost !== true)
    throw new CommandFailure({
      code: "conflict",
      message: `the data of ${joined(lost.map(formatData))} is not available, and may be newer than the backup; nothing was changed`,
      next: `if that data is lost for good, add --forget-lost${effect}`,
    });
}

/** Lets the add-ons continue with the restored data. Without its store, an add-on reports what to do. */
export async function accept(
  { client }: Invocation,
  addOns: readonly AddOn[],
  data: DataRef,
  restored: DataIdentities = {},
): Promise<void> {
  for (const { self } of addOns)
    await acceptData(client.uninterrupted(), self, data, restored).catch(() => undefined);
}
