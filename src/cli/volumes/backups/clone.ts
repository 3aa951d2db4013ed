/** `muster volume clone SOURCE TARGET --backup`: restores a backup beside the live data. */
import { canonicalData, conditionOf, targetOf } from "../../../addons/backup/namespace-state.ts";
import { backupsFor, isBackupOf, pairsOf, type Target } from "../../../addons/backup/restore-plan.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { formatData, type DataRef, type RestoreRequest } from "../../../model/storage/snapshot.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { parseData } from "../data-name.ts";
import { resolveData } from "../snapshots/data-argument.ts";
import type { Invocation } from "../snapshots/progress.ts";
import { runRestore } from "../snapshots/run-restore.ts";
import { checkBackupOption, chooseBackup, formatSource, refuseMisfit, refuseOwnVolume } from "./choose.ts";
import { withDownload } from "./download.ts";
import { checkEditors } from "./editors.ts";
import { findAddOns, readCatalog, readState, type FoundBackup } from "./list.ts";
import { newIdentity, refuseLost, refuseSeveralVolumes, type Consent } from "./restore.ts";

export interface BackupArgument {
  /** The source as the user typed it, and the default namespace. */
  readonly text: string;
  readonly namespace: string;
  /** `latest` or the start of an ID. */
  readonly id: string;
  /** Selects one file or directory, as `VOLUME/PATH`. */
  readonly path: string | undefined;
}

export async function cloneBackup(
  invocation: Invocation,
  argument: BackupArgument,
  named: DataRef,
  { skipDamaged = false, ...consent }: Consent & Pick<RestoreRequest, "replace">,
): Promise<void> {
  const { client } = invocation;
  const { path } = argument;
  const { state: sourceState, catalog, source, backup: whole } = await findSource(invocation, argument);
  const backup = path === undefined ? whole : partOf(whole, path);
  const { namespace } = source.data;
  const state = named.namespace === namespace ? sourceState : await readState(client, named.namespace);
  const data = canonicalData(state, named);
  const target = targetOf(state, data);
  refuseSeveralVolumes(state, data);
  refuseMisfit(backup, target);
  refuseSource(source, backup, target);
  refuseLost(state, [data], consent);
  if (conditionOf(state, data) === "present" && consent.replace !== true)
    throw new CommandFailure({
      code: "already-exists",
      message: `${formatData(data)} already has data`,
      next: "choose another target, or add --replace, which keeps the present data as a snapshot",
    });
  await checkEditors(invocation, { state: sourceState, data: source.data }, { state, data });
  const identities = Object.fromEntries(backup.volumes.map((volume) => [volume, newIdentity()]));
  // restic runs in the add-on's namespace, which can reach the repository. Under a name of its own, the download
  // needs no room on the source's node, and the agent treats it like the snapshot of another deployment.
  const isDirect = data.namespace === namespace && target.volumes !== undefined;
  const of = isDirect ? data : { namespace, name: `download-${newIdentity().slice(0, 8)}` };
  await withDownload(
    invocation,
    { ...backup, identities },
    of,
    { catalog, skipDamaged, ...omitUndefined({ path }) },
    (request, damagedFiles) =>
      runRestore(
        invocation,
        { ...request, ...(!isDirect && { into: data }), ...consent },
        formatSource(backup),
        "cloned",
        undefined,
        damagedFiles,
      ),
  );
}

async function findSource(invocation: Invocation, { text, namespace, id }: BackupArgument) {
  const { client, context } = invocation;
  checkBackupOption(id);
  const resolved = await resolveData(client, text, namespace);
  const addOns = await findAddOns(client, resolved.namespace);
  const state = await readState(client, resolved.namespace);
  refuseSeveralVolumes(state, resolved);
  const catalog = await readCatalog(client, context, addOns);
  // Only the repository knows the name of data that is deleted or converted.
  const former = parseData(text, namespace)
    .map(({ data }) => data)
    .filter((data) => data.namespace === resolved.namespace && backupsFor(catalog.backups, data).length > 0);
  const present = canonicalData(state, resolved);
  if (former.length === 0) refuseOwnVolume(state, catalog, present);
  const source = targetOf(
    state,
    conditionOf(state, present) === "undeclared" ? (former[0] ?? present) : present,
  );
  const backup = await chooseBackup(invocation, catalog, source, id);
  if (
    ![source, ...former.map((data) => targetOf(state, data))].some((one) => isBackupOf(catalog, one, backup))
  )
    throw new CommandFailure({
      code: "not-found",
      message: `${formatSource(backup)} is not a backup of ${formatData(source.data)}`,
      next: `check the ID, or name ${formatData(backup.of)} as the source`,
    });
  return { state, catalog, source, backup };
}

/** The size of the part is unknown, so only the node's limit on imports protects its disk. */
function partOf(backup: FoundBackup, path: string): FoundBackup {
  const [volume = "", ...names] = path.split("/");
  if (!backup.volumes.includes(volume) || names.includes(".."))
    throw usageFailure(
      `--path must be a path within a volume of the backup, which has ${joined(backup.volumes)}`,
      `use VOLUME/PATH, such as ${backup.volumes[0]}/index.html`,
    );
  return { ...backup, volumes: [volume], bytes: 0 };
}

/** Refuses a target that has volumes of the source, such as a shared volume that both mount. */
function refuseSource(source: Target, backup: FoundBackup, target: Target): void {
  if (source.data.namespace !== target.data.namespace) return;
  const isSource = [source.data, backup.of].some((data) => formatData(data) === formatData(target.data));
  const shared = [...source.sharedVolumes, ...backup.sharedVolumes];
  const live = [...Object.values(source.identities), ...Object.values(backup.identities ?? {})];
  const common = [...pairsOf(backup, target).keys()].filter(
    (volume) =>
      isSource ||
      (target.sharedVolumes.includes(volume) && shared.includes(volume)) ||
      live.some((identity) => identity === target.identities[volume]),
  );
  if (common.length > 0)
    throw new CommandFailure({
      code: "conflict",
      message: `${formatData(target.data)} has the source's own data in ${joined(common)}, and a clone never changes its source`,
      next: "choose another target, for example in another namespace, or use muster volume restore",
    });
}
