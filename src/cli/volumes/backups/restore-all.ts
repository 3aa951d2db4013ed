/** `muster volume restore --all`. Only missing volumes are replaced, so a repetition rolls nothing back. */
import {
  allData,
  blocksCoveredData,
  conditionOf,
  isCovered,
  missingVolumesOf,
  placesOf,
  targetOf,
  type NamespaceState,
} from "../../../addons/backup/namespace-state.ts";
import { partsOf } from "../../../addons/backup/continuity.ts";
import { narrowUnfinishedRestore } from "../../../applying/volumes/unfinished.ts";
import { backupsFor, chooseLatest, isBackupOf, ownFirst } from "../../../addons/backup/restore-plan.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { omissionProblemsOf, type Selection } from "../../../client/queries/backup-coverage.ts";
import { namedOrMounting } from "../../../client/queries/omitted-places.ts";
import { readAll } from "../../../client/queries/known-views.ts";
import { joined } from "../../../format/counting.ts";
import { allKnown } from "../../../model/deployment/listed-deployment.ts";
import { hasCode } from "../../../model/problems/problem.ts";
import { formatData, type DataRef, type SnapshotOperation } from "../../../model/storage/snapshot.ts";
import { deploymentsOf } from "../../../model/storage/volumes.ts";
import { show } from "../../root.ts";
import { SeveralFailures } from "../../terminal/failure.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { awaitUsers, formatDamage, restoreData } from "../snapshots/run-restore.ts";
import { chooseBackup, formatSource, latestFailure, noBackup } from "./choose.ts";
import { withDownload } from "./download.ts";
import { findAddOns, readCatalog, readState, type AddOn, type FoundCatalog } from "./list.ts";
import { accept, emptyVolumeNotes, refuseLost, withIdentities, type Consent } from "./restore.ts";

type Restored = SnapshotOperation & { readonly source: string; readonly damagedFiles?: readonly string[] };

interface Run {
  readonly invocation: Invocation;
  readonly consent: Consent;
  readonly addOns: readonly AddOn[];
  /** The selections of the add-ons with a repository. */
  readonly selections: readonly Selection[];
  readonly catalog: FoundCatalog;
  /** The namespace before the first restore. */
  readonly state: NamespaceState;
  readonly restoredSharedVolumes: Set<string>;
}

/** Restores the data that the namespace lacks, and fails if present data is not the data of its backups. */
export async function restoreNamespace(
  invocation: Invocation,
  namespace: string,
  consent: Consent,
): Promise<void> {
  const { client, context, flags } = invocation;
  const run = await prepare(invocation, namespace, consent);
  const { state, catalog, selections } = run;
  const all = allData(state, ownFirst(catalog));
  const withCondition = (...wanted: readonly string[]) =>
    all.filter((data) => wanted.includes(conditionOf(state, data)));
  const kept = withCondition("present");
  const missing = withCondition("absent", "lost");
  const expendable = missing.filter(
    (data) =>
      blocksCoveredData(state, selections, data) &&
      chooseLatest(catalog, targetOf(state, data)).kind === "none",
  );
  const restored: Restored[] = [];
  const failures = new Map<DataRef, Error>();
  const attempt = (data: DataRef, work: () => Promise<unknown>) =>
    work().catch((error: unknown) => {
      if (context.console.interrupted.aborted || !(error instanceof Error)) throw error;
      failures.set(data, error);
    });
  for (const data of missing.filter((one) => !expendable.includes(one)))
    await attempt(data, async () => {
      // The deployment would start without its omitted files.
      if (omissionFailures(run, namedOrMounting(data, state.views)).length > 0)
        throw new CommandFailure({
          code: "conflict",
          message: `${formatData(data)} was not restored, because its backup is incomplete`,
          next: "exclude the omitted files and repeat the command, or restore the volumes by name",
        });
      const done = await restoreMissing(run, data);
      if (done !== undefined) restored.push(done);
      else if (!isRestored(run, data)) kept.push(data);
    });
  const now = await readState(client, namespace);
  const doubts = doubtsAbout(catalog, now, kept);
  for (const [data, error] of doubts) if (isCovered(now, selections, data)) failures.set(data, error);
  const undeployed = withCondition("undeclared").filter(
    (data) => !isConverted(run, [...kept, ...missing], data),
  );
  await printNotes(context, flags, [
    ...kept
      .filter((data) => !failures.has(data))
      .map(
        (data) =>
          `${formatData(data)} has ${doubts.has(data) ? "other data than its backups" : "data"}, which is kept; to replace it, name it instead of --all`,
      ),
    ...undeployed.map((data) => `${formatData(data)} has backups, but is not deployed`),
  ]);
  // Abandoning a deployment's data also abandons its shared volumes, so those must be back first.
  const blocked = [...failures.keys()]
    .filter((data) => isCovered(state, selections, data) || backupsFor(catalog.backups, data).length > 0)
    .flatMap((data) => deploymentsOf(data, state.views, { role: "stores", withShared: true }));
  const emptied: string[] = [];
  for (const data of expendable)
    if (!placesOf(state, data).some(({ view }) => blocked.includes(view)))
      await attempt(data, async () => emptied.push(await startEmpty(run, data)));
  // A stopped deployment records no node for a restored shared volume.
  const awaited = catalog.backups
    .flatMap(partsOf)
    .filter(
      (data) => conditionOf(now, data) !== "present" && !run.restoredSharedVolumes.has(data.volume ?? ""),
    );
  await narrowUnfinishedRestore(client, namespace, awaited);
  const errors = [...omissionFailures(run, state.views), ...failures.values()];
  const isUnchanged = restored.length + emptied.length + errors.length === 0;
  const summary = `${undeployed.length + doubts.size === 0 ? "no data is missing; " : ""}nothing was changed`;
  await show(
    context,
    flags,
    restored.map((one) =>
      one === restored.at(-1) && emptied.length > 0
        ? { ...one, notes: [...(one.notes ?? []), ...emptied] }
        : one,
    ),
    () => (isUnchanged ? [summary] : emptied).map((line) => `${line}\n`).join(""),
  );
  if (errors.length > 0) throw new SeveralFailures(errors);
  // A deployment may need the data of another, so the waits come last.
  await awaitUsers(invocation, restored, state.views);
}

async function prepare(invocation: Invocation, namespace: string, consent: Consent): Promise<Run> {
  const { client, context } = invocation;
  const addOns = await findAddOns(client, namespace);
  const selections = addOns.flatMap(({ values }) =>
    values["repository"] === undefined ? [] : { of: values["of"], except: values["except"] },
  );
  const views = allKnown(
    await readAll(() => client.deployments(namespace)),
    "it is not known whether it needs a restore",
  );
  const state = await readState(client, namespace, views);
  const declared = allData(state, []);
  const uncovered = declared.filter(
    (data) => conditionOf(state, data) === "lost" && blocksCoveredData(state, selections, data),
  );
  const effect = `, which also starts this data empty if it has no backup: ${joined(uncovered.map(formatData))}`;
  refuseLost(state, declared, consent, uncovered.length === 0 ? "" : effect);
  const catalog = await readCatalog(client, context, addOns);
  if (catalog.backups.length === 0) await narrowUnfinishedRestore(client, namespace, []);
  if (catalog.backups.length === 0) throw noBackup(namespace, `of ${namespace}/*`);
  return { invocation, consent, addOns, selections, catalog, state, restoredSharedVolumes: new Set() };
}

function omissionFailures({ addOns }: Run, views: NamespaceState["views"]): readonly CommandFailure[] {
  return addOns
    .flatMap(({ self, values }) =>
      values["repository"] === undefined ? [] : omissionProblemsOf(self, views, values),
    )
    .map(({ id: _id, ...problem }) => new CommandFailure({ code: "failed", ...problem }));
}

/** Returns undefined if the data is present by now. */
async function restoreMissing(run: Run, data: DataRef): Promise<Restored | undefined> {
  const { invocation, addOns, catalog, state, restoredSharedVolumes } = run;
  const { skipDamaged = false, ...consent } = run.consent;
  const { context, flags } = invocation;
  const whole = targetOf(state, data);
  // A live node that lacks some volumes still has the others.
  const missing = missingVolumesOf(state, data);
  const present = (whole.volumes ?? []).filter((volume) =>
    whole.sharedVolumes.includes(volume)
      ? restoredSharedVolumes.has(volume) ||
        conditionOf(state, { namespace: data.namespace, volume }) === "present"
      : missing.length > 0 && !missing.includes(volume),
  );
  const target = { ...whole, volumes: whole.volumes?.filter((volume) => !present.includes(volume)) };
  if (target.volumes?.length === 0) {
    if (isRestored(run, data)) await accept(invocation, addOns, data);
    return undefined;
  }
  const latest = await chooseBackup(invocation, catalog, target, "latest");
  const backup = { ...latest, volumes: latest.volumes.filter((volume) => !present.includes(volume)) };
  const identified = withIdentities(catalog, state, whole, backup);
  const done = await withDownload(
    invocation,
    identified,
    data,
    { catalog, skipDamaged },
    async (request, damagedFiles) => ({
      ...(await restoreData(invocation, {
        ...request,
        ...consent,
        ...(missing.length > 0 && { replace: true }),
      })),
      ...(damagedFiles.length > 0 && { damagedFiles }),
    }),
  ).catch((error: unknown) => {
    // A shared volume looks lost for as long as its users wait for their other volumes.
    if (data.volume === undefined || !hasCode(error, "already-exists")) throw error;
  });
  if (done === undefined) return undefined;
  for (const volume of whole.sharedVolumes)
    if (backup.volumes.includes(volume)) restoredSharedVolumes.add(volume);
  await accept(invocation, addOns, data, identified.identities);
  const [source, notes] = [formatSource(backup, data), emptyVolumeNotes(catalog, target, backup)];
  await printNotes(context, flags, notes);
  if (flags.json !== true)
    await context.console.write(
      `${formatData(data)} on ${done.nodeName}: restored from ${source}${formatDamage(done.damagedFiles)}\n`,
    );
  return { source, ...done, ...(notes.length > 0 && { notes: [...(done.notes ?? []), ...notes] }) };
}

/** Returns whether the data has only shared volumes that came with other backups. */
function isRestored({ state, restoredSharedVolumes }: Run, data: DataRef): boolean {
  const { volumes = [], sharedVolumes } = targetOf(state, data);
  return volumes.every((volume) => sharedVolumes.includes(volume) && restoredSharedVolumes.has(volume));
}

/** Returns an error for each present data that may have started empty since its backups. */
function doubtsAbout(
  catalog: FoundCatalog,
  state: NamespaceState,
  present: readonly DataRef[],
): ReadonlyMap<DataRef, Error> {
  const doubts = present.flatMap((data) => {
    const target = targetOf(state, data);
    const choice = chooseLatest(catalog, target);
    return choice.kind === "other-data" ? [[data, latestFailure(catalog, target, choice)] as const] : [];
  });
  return new Map(doubts);
}

/** Returns whether the last backup of a former name is of data that has another name now. */
function isConverted({ catalog, state }: Run, declared: readonly DataRef[], former: DataRef): boolean {
  const [last] = backupsFor(ownFirst(catalog), former);
  return last !== undefined && declared.some((data) => isBackupOf(catalog, targetOf(state, data), last));
}

/** Abandons lost data, and returns a line that says so. */
async function startEmpty({ invocation: { client }, state }: Run, data: DataRef): Promise<string> {
  for (const { view, node } of placesOf(state, data))
    await client.forgetData(view, node).catch((error: unknown) => {
      // An earlier request for another volume or replica has the same effect.
      if (!hasCode(error, "not-found")) throw error;
    });
  const { volumes = [], sharedVolumes } = targetOf(state, data);
  const own = data.name === undefined ? volumes : volumes.filter((one) => !sharedVolumes.includes(one));
  return `${formatData(data)}: started empty, because no add-on backs up ${joined(own)}`;
}
