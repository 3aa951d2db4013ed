/** `muster volume backup`, which makes the backup add-on run now. */
import { changeProblem } from "../../../addons/backup/report.ts";
import { acceptData, requestBackup, runKey } from "../../../addons/backup/requests.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { coverageOf, omissionProblemsOf } from "../../../client/queries/backup-coverage.ts";
import {
  backupStatusKey,
  parseBackupStatus,
  readBackupStatus,
  type BackupStatus,
  type DataBackupStatus,
} from "../../../client/queries/backup-status.ts";
import { poll } from "../../../client/waiting/wait.ts";
import { parseDuration } from "../../../manifest/values/quantity.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { sharedVolumeNamesOf } from "../../../model/storage/held-mounts.ts";
import { formatData, type DataRef } from "../../../model/storage/snapshot.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { formatSize } from "../../images/image-format.ts";
import { connect, show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { SeveralFailures } from "../../terminal/failure.ts";
import { flag } from "../../terminal/flags.ts";
import { dataHelp, resolveData } from "../snapshots/data-argument.ts";
import { Progress } from "../../terminal/progress-line.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { findAddOns, type AddOn } from "./list.ts";
import { damageAdvice } from "../../../addons/backup/report.ts";
import { namedOrMounting } from "../../../client/queries/omitted-places.ts";

/** `data` has the requested entries, and `covered` has all. */
type Result = BackupStatus & { readonly covered: BackupStatus["data"] };

export function registerBackup(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("backup")
    .description("make the backup add-on back up now, and wait for the result")
    .argument("[data]", `${dataHelp} (default: all data that the namespace's add-on covers)`)
    .option("--force", "confirm data that is new, or that may have started empty since its last backup")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), 6 * 3_600_000)
    .action(async (text, { force }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const wanted =
        text === undefined
          ? undefined
          : await resolveData(client, text, flags.namespace, { allowsPart: true });
      const { namespace } = wanted ?? flags;
      const results: DataBackupStatus[] = [];
      const failures: CommandFailure[] = [];
      for (const addOn of await findAddOns(client, namespace)) {
        const views = (await client.deployments(namespace)).filter(isKnown);
        const users = wanted === undefined ? views : namedOrMounting(wanted, views);
        for (const { id: _id, ...problem } of omissionProblemsOf(addOn.self, users, addOn.values))
          failures.push(new CommandFailure({ code: "failed", ...problem }));
        const data = coveredData(views, addOn, wanted);
        if (data.length === 0) continue;
        const status = await backUp({ client, context, flags }, addOn, data, force === true);
        results.push(...status.data);
        failures.push(...failuresOf(addOn, data, status));
        await printNotes(context, flags, notesOf(status));
      }
      if (results.length + failures.length === 0)
        throw new CommandFailure({
          code: "not-found",
          message: `the backup add-on covers no data of ${wanted === undefined ? `the namespace ${namespace}` : formatData(wanted)}`,
          next: "check its parameters of= and except=; a deployment has data once it has started",
        });
      const saved = results.flatMap(({ of, last, failure }) =>
        last && !failure ? { of, id: last.id, atMs: last.atMs, bytes: last.bytes } : [],
      );
      await show(context, flags, saved, () =>
        saved
          .map(({ of, id, bytes }) => `${formatData(of)}: backed up as ${id} (${formatSize(bytes)})\n`)
          .join(""),
      );
      if (failures.length > 0) throw new SeveralFailures(failures);
    });
}

/** Returns the add-on's data that contains volumes of `wanted`. */
function coveredData(
  views: readonly DeploymentView[],
  { values }: AddOn,
  wanted: DataRef | undefined,
): readonly DataRef[] {
  const { data } = coverageOf(views, values);
  if (wanted === undefined) return data.map(({ of }) => of);
  const { name, replica, volume = "" } = wanted;
  const spec = views.find((view) => view.name === name)?.spec;
  const own = data.filter(
    ({ of, replicas }) => spec && of.name === name && (replica === undefined || replicas.includes(replica)),
  );
  const shared = (spec ? sharedVolumeNamesOf(spec) : [volume]).flatMap(
    (one) => [...own, ...data].find(({ sharedVolumes }) => sharedVolumes.includes(one)) ?? [],
  );
  return [...new Set([...own, ...shared])].map(({ of }) => of);
}

/** Returns the add-on's status after the backup, with only the entries of `data`. */
async function backUp(
  invocation: Invocation,
  { self, view }: AddOn,
  data: readonly DataRef[],
  isForced: boolean,
): Promise<Result> {
  const { client, context, flags } = invocation;
  const name = deploymentName(self);
  if (view.running === 0)
    throw new CommandFailure({
      code: "conflict",
      message: `the add-on ${name} is not running`,
      next: `muster inspect ${name} shows why`,
    });
  if (isForced) for (const one of data) await acceptData(client, self, one);
  const keys = data.map(runKey);
  for (const key of keys) await requestBackup(client, self, key);
  const progress = new Progress(invocation);
  const subject = {
    name: "the backup",
    lacks: "has not finished",
    next: `the backup continues; muster logs ${name} shows its result`,
  };
  await poll(subject, { timeoutMs: flags.timeout, signal: context.console.interrupted }, async () => {
    const { values } = await client.stores.values(self);
    const { waiting } = (await readBackupStatus(client, self)) ?? {};
    const state = sanitize(waiting ?? "in progress");
    await progress.show(`${name}: ${waiting === undefined ? "backing up" : state}`);
    return { done: values.some(({ key }) => keys.includes(key)) ? undefined : true, state };
  }).finally(() => progress.clear());
  const status = parseBackupStatus((await client.stores.get(self, backupStatusKey))?.bytes);
  const entries = status?.data.filter(({ of }) => keys.includes(runKey(of))) ?? [];
  return { hasRepository: false, ...status, data: entries, covered: status?.data ?? [] };
}

/** Known damage fails the command too, because a new backup reuses the stored content of earlier ones. */
function failuresOf({ self }: AddOn, wanted: readonly DataRef[], status: BackupStatus): CommandFailure[] {
  const messages = wanted.map(formatData).flatMap((name) => {
    const { last, failure } = status.data.find(({ of }) => formatData(of) === name) ?? {};
    if (failure !== undefined) return `the backup of ${name} failed: ${failure.message}`;
    return last === undefined ? `the add-on has made no backup of ${name}, which may have been deleted` : [];
  });
  const failures = messages.map((message) => new CommandFailure({ code: "failed", message }));
  if (status.check?.damage !== undefined)
    failures.push(
      new CommandFailure({
        code: "failed",
        message: `the repository is damaged: ${status.check.damage}`,
        next: damageAdvice(self, status.check),
      }),
    );
  return failures;
}

function notesOf({
  data,
  covered,
  hasRepository,
  retentionFailure,
  checkFailure,
}: Result): readonly string[] {
  return [
    ...data
      .flatMap((entry) => changeProblem(entry, { data: covered, hasRepository }) ?? [])
      .map(({ message, next }) => `${message}; ${next}`),
    ...(checkFailure === undefined ? [] : [`the backups were not read back: ${checkFailure.message}`]),
    ...(retentionFailure === undefined ? [] : [`old backups were not removed: ${retentionFailure}`]),
  ];
}
