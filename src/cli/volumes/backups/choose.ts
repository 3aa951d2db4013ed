/** Finds the backup that `--backup` names, and explains why there is none or more than one. */
import { conditionOf, type NamespaceState } from "../../../addons/backup/namespace-state.ts";
import { shortBackupId, type Backup } from "../../../addons/backup/restic/repository.ts";
import {
  backupsFor,
  backupsOfOtherData,
  chooseLatest,
  pairsOf,
  type Choice,
  type Target,
} from "../../../addons/backup/restore-plan.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import {
  dataArgument,
  formatData,
  hasSeveralReplicas,
  type DataRef,
} from "../../../model/storage/snapshot.ts";
import { formatSize } from "../../images/image-format.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { formatInstallation, formatTaken, type FoundBackup, type FoundCatalog } from "./list.ts";

const candidatesMax = 10;

export function checkBackupOption(id: string): void {
  if (!/^(latest|[\da-f]{8,64})$/.test(id))
    throw usageFailure(
      "--backup must be latest, or the ID of a backup",
      "muster volume ls --backups lists the IDs",
    );
}

/** Also names the backup's data if that differs from `data`. */
export function formatSource(backup: Backup, data?: DataRef): string {
  const name = formatData(backup.of);
  const origin = data !== undefined && formatData(data) === name ? "" : `${name} from `;
  return `the backup ${shortBackupId(backup)} of ${origin}${formatTaken(backup)}`;
}

/** `id` is `latest` or the start of an ID. An ID may name the backup of any data. */
export async function chooseBackup(
  { context, flags }: Invocation,
  catalog: FoundCatalog,
  target: Target,
  id: string,
): Promise<FoundBackup> {
  const { data } = target;
  const name = formatData(data);
  const named = id === "latest" ? undefined : withId(catalog, data, id);
  // Without a number, only a backup of replica 0 shows which replica the user means.
  const isOfFirst = named !== undefined && formatData(named.of) === name;
  if (data.replica === undefined && !isOfFirst && hasSeveralReplicas(data, catalog.backups))
    throw usageFailure(
      `the replicas of ${name} have separate backups`,
      `name one replica, such as ${name}/0`,
    );
  if (named !== undefined) return named;
  const choice = chooseLatest(catalog, target);
  if (choice.kind !== "chosen") throw latestFailure(catalog, target, choice);
  const [newest] = backupsFor(catalog.backups, data);
  if (
    newest !== undefined &&
    catalog.lineages.includes(choice.backup.lineage) &&
    !catalog.lineages.includes(newest.lineage)
  )
    await printNotes(context, flags, [
      `another installation has newer backups of ${name}; latest prefers this installation's`,
    ]);
  return choice.backup;
}

function withId(catalog: FoundCatalog, { namespace, volume }: DataRef, id: string): FoundBackup {
  const matches = catalog.backups.filter((one) => one.id.startsWith(id));
  const [backup, another] = matches;
  if (backup === undefined) throw noBackup(namespace, id);
  if (another !== undefined)
    throw usageFailure(
      `${id} is the start of ${matches.length} IDs`,
      `choose one: ${matches.map((one) => `${one.id} (${formatData(one.of)}, ${formatTaken(one)})`).join(", ")}`,
    );
  return volume !== undefined && backup.volumes.includes(volume) ? { ...backup, volumes: [volume] } : backup;
}

export function latestFailure(
  catalog: FoundCatalog,
  target: Target,
  choice: Exclude<Choice<FoundBackup>, { readonly kind: "chosen" }>,
): CommandFailure {
  const { data } = target;
  const name = dataArgument(data, catalog.backups);
  if (choice.kind === "none") return noBackup(data.namespace, `of ${name}`);
  const hasData = Object.keys(target.identities).length > 0;
  const others = backupsOfOtherData(catalog, target).map(({ id }) => id);
  const describe = (one: FoundBackup): string => {
    const facts = [
      formatTaken(one),
      formatSize(one.bytes),
      `volumes ${one.volumes.join(",")}`,
      `installation ${formatInstallation(one.lineage, catalog.lineages)}`,
      ...(hasData && others.includes(one.id) ? ["not the present data"] : []),
    ];
    return `\n  ${shortBackupId(one)}  ${facts.join(", ")}`;
  };
  const reason =
    choice.kind === "other-data"
      ? `the name ${name} has meant different data, as when a volume starts empty again`
      : `several installations have backed up ${name}`;
  const keep =
    hasData && choice.kind === "other-data"
      ? `, or keep the present data with muster volume backup ${name} --force`
      : "";
  return new CommandFailure({
    code: "conflict",
    message: `latest is ambiguous, because ${reason}; the last backup of each is:${choice.candidates.slice(0, candidatesMax).map(describe).join("")}`,
    next: `repeat the command for ${name} with --backup ID${keep}; muster volume ls --backups -n ${data.namespace} lists all backups`,
  });
}

/** Throws if `data` is undeclared and has no backups, but a deployment's own volume of that name has some. */
export function refuseOwnVolume(state: NamespaceState, { backups }: FoundCatalog, data: DataRef): void {
  if (conditionOf(state, data) !== "undeclared" || backupsFor(backups, data).length > 0) return;
  const volume = data.volume ?? data.name ?? "";
  const owners = backups
    .filter(({ of }) => of.name !== data.name)
    .filter(({ volumes, sharedVolumes }) => volumes.includes(volume) && !sharedVolumes.includes(volume))
    .map(({ of }) => dataArgument(of, backups));
  const names = [...new Set(owners)];
  if (names.length > 0)
    throw new CommandFailure({
      code: "not-found",
      message: `the volume ${volume} is backed up as a part of ${joined(names)}, not under its own name`,
      next: `name ${names.join(" or ")} instead`,
    });
}

export function noBackup(namespace: string, what: string): CommandFailure {
  return new CommandFailure({
    code: "not-found",
    message: `the repository has no backup ${what}`,
    next: `muster volume ls --backups -n ${namespace} lists the backups, and an ID also restores one that has another name`,
  });
}

/** The agent would refuse too, but possibly only after the download. */
export function refuseMisfit(backup: Backup, target: Target): void {
  if (pairsOf(backup, target).size === 0)
    throw new CommandFailure({
      code: "conflict",
      message: `${formatSource(backup)} contains ${joined(backup.volumes)}, but ${formatData(target.data)} has ${joined(target.volumes ?? []) || "no volume of its own"}`,
      next: "give the target's volumes the names of those in the backup",
    });
}
