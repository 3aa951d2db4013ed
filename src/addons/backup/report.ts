/** The add-on's problems and gauges. They follow from the stored status, so they survive a restart. No I/O. */
import type { Report } from "../../client/keep-reporting.ts";
import type { ProgramProblem } from "../../client/problem-reporter.ts";
import type { Coverage } from "../../client/queries/backup-coverage.ts";
import { backupState, type BackupStatus, type DataBackupStatus } from "../../client/queries/backup-status.ts";
import { joined } from "../../format/counting.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { dataArgument, formatData } from "../../model/storage/snapshot.ts";
import type { Instance } from "../addon.ts";
import { checkFailuresMin } from "./checks.ts";
import { roomProblems } from "./room.ts";
import { addBackupCommand } from "../../format/backup-advice.ts";

export function reportOf(
  self: Instance,
  { data, retentionFailure, check, checkFailure, hasRepository }: BackupStatus,
  coverage: Coverage | undefined,
  nowMs: number,
): Report {
  const problems = data.flatMap((entry): ProgramProblem[] => {
    const name = formatData(entry.of);
    if (entry.failure !== undefined)
      return [
        {
          id: `failed ${name}`,
          message: `the backup of ${name} failed: ${entry.failure.message}`,
          next: `the add-on retries; muster volume backup ${name} tries now`,
        },
      ];
    if (backupState(entry, nowMs) !== "overdue") return roomProblems(self, entry, hasRepository);
    return [
      {
        id: `overdue ${name}`,
        message: `the backup of ${name} is overdue`,
        next: `muster logs ${deploymentName(self)} shows the add-on's progress`,
      },
    ];
  });
  // The agent takes only so many problems, and damage must be among them.
  if (check?.damage !== undefined)
    problems.unshift({
      id: "damaged",
      message: `the repository is damaged: ${check.damage}`,
      next: damageAdvice(self, check),
    });
  for (const entry of data) {
    const change = changeProblem(entry, { data, hasRepository });
    if (change !== undefined) problems.push(change);
  }
  if (checkFailure !== undefined && checkFailure.count >= checkFailuresMin)
    problems.push({
      id: "check",
      message: `the backups cannot be read back: ${checkFailure.message}`,
      next: "the add-on tries again after each round of backups, and once a day",
    });
  if (retentionFailure !== undefined)
    problems.push({ id: "retention", message: `old backups were not removed: ${retentionFailure}` });
  for (const name of coverage?.unmatched ?? [])
    problems.push({
      id: `unmatched ${name}`,
      message: formatUnmatched(self, name),
      next: `correct the list: ${addBackupCommand(self, ["of=NAME"])}`,
    });
  const gauges = data.flatMap(({ of, last, failure, overdueAtMs }) =>
    Object.entries({
      backup_last_success_timestamp_seconds: Math.floor((last?.atMs ?? 0) / 1_000),
      backup_overdue_timestamp_seconds: Math.floor(overdueAtMs / 1_000),
      backup_size_bytes: last?.bytes ?? 0,
      backup_failures: failure?.count ?? 0,
    }).map(([name, value]) => ({ name, labels: { data: formatData(of) }, value })),
  );
  const ofRepository = Object.entries({
    backup_last_check_timestamp_seconds: Math.floor((check?.atMs ?? 0) / 1_000),
    backup_damaged: Number(check?.damage !== undefined),
  }).map(([name, value]) => ({ name, labels: {}, value }));
  return { problems, gauges: [...(hasRepository ? ofRepository : []), ...gauges] };
}

/** Describes volumes that have other data than before, if the entry has any. */
export function changeProblem(
  { of, changed, last }: DataBackupStatus,
  { data, hasRepository }: Pick<BackupStatus, "data" | "hasRepository">,
): (ProgramProblem & { readonly next: string }) | undefined {
  if (changed === undefined) return undefined;
  const name = formatData(of);
  const { volumes, since } = changed;
  const subject =
    volumes.length === 1
      ? `the volume ${volumes[0]} of ${name} has`
      : `the volumes ${joined(volumes)} of ${name} have`;
  // The last backup may have no identities.
  const isCertain = volumes.every((volume) => last?.identities?.[volume] !== undefined);
  const argument = dataArgument(of, data);
  const restore = hasRepository ? `${argument} --backup ${since}` : `${argument}@${since}`;
  return {
    id: `changed ${name}`,
    message: `${subject} ${isCertain ? "" : "possibly "}other data than in the backup ${since}, and may have started empty; the earlier backups are kept`,
    next: `run muster volume restore ${restore}, or confirm the new data with muster volume backup ${argument} --force`,
  };
}

export function formatUnmatched({ namespace }: Instance, name: string): string {
  return `of=${name} matches no local or replicated volume in the namespace ${namespace}`;
}

export function damageAdvice(
  { namespace }: Instance,
  { isRepaired }: NonNullable<BackupStatus["check"]>,
): string {
  return isRepaired === true
    ? `check the storage service's disks; the next backup stores the present files again, and muster volume backup -n ${namespace} starts it now; if the data is gone, remove its damaged backups with restic forget`
    : "new backups reuse the damaged content: repair the repository with restic, or give the add-on a new one with repository=";
}
