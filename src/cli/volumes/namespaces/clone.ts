/** `muster volume clone --all`: copies all data of a namespace into another namespace. */
import { requireRole } from "../../../applying/deployments/permission-check.ts";
import {
  readMarker,
  refuseUnfinishedDeletions,
  unfinishedCloneName,
} from "../../../applying/volumes/unfinished.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { snapshotKeyOf } from "../../../client/snapshots-client.ts";
import { joined } from "../../../format/counting.ts";
import { defined } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { viewProblem } from "../../../model/permissions/confinement.ts";
import { hasUnknownOutcome, ProblemError } from "../../../model/problems/problem.ts";
import {
  formatData,
  type RestoreRequest,
  type SnapshotOperation,
  type SnapshotView,
} from "../../../model/storage/snapshot.ts";
import { deploymentsOf } from "../../../model/storage/volumes.ts";
import { show } from "../../root.ts";
import { SeveralFailures, usageFailure } from "../../terminal/failure.ts";
import { parseNameArgument } from "../../terminal/target.ts";
import { formatSource } from "../backups/choose.ts";
import { withDownload } from "../backups/download.ts";
import { checkEditors } from "../backups/editors.ts";
import { findAddOns, readCatalog, type FoundCatalog } from "../backups/list.ts";
import { newIdentity } from "../backups/restore.ts";
import { refuseOmissions } from "../omitted-data.ts";
import { printNotes, resultOf, type Invocation } from "../snapshots/progress.ts";
import { awaitUsers, restoreData } from "../snapshots/run-restore.ts";
import {
  backupSources,
  declaresData,
  liveSources,
  omissionNotes,
  readNamespace,
  refuseUnreachableData,
  undeclaredRowsOf,
  type Namespace,
  type Source,
} from "./sources.ts";
import { nodeFor, planSteps, refuseSplitUsers, type Placed, type Step } from "./steps.ts";
import { awaitFilled, TemporarySnapshots, whenIdle } from "./temporary-snapshots.ts";
import { addToVolumeList } from "./volume-list.ts";

interface Options {
  readonly fromBackups: boolean;
  readonly replace: boolean;
  readonly isPartial: boolean;
}

interface Clone {
  readonly invocation: Invocation;
  readonly from: Namespace;
  readonly into: Namespace;
  readonly catalog: FoundCatalog | undefined;
  readonly steps: readonly Step[];
  readonly notes: readonly string[];
  /** An earlier command has stopped halfway. */
  readonly isRepeat: boolean;
}

type Cloned = SnapshotOperation & { readonly source: string; readonly replaced?: string };

export async function cloneNamespace(
  invocation: Invocation,
  sourceText: string,
  targetText: string,
  options: Options,
): Promise<void> {
  const { client, context, flags } = invocation;
  const [source, target] = [namespaceOf(sourceText), namespaceOf(targetText)];
  if (source === target)
    throw usageFailure("the source and the target are the same namespace", "name another target");
  const clone = await prepare(invocation, source, target, options);
  const marker = { namespace: target, name: unfinishedCloneName };
  const { documents } = client.uninterrupted();
  const done: Cloned[] = [];
  const placed: Placed[] = [];
  let hasBegun = clone.isRepeat;
  await documents.put({ ...marker, content: source });
  try {
    await using temporary = new TemporarySnapshots(invocation);
    const snapshots = clone.catalog === undefined ? await snapshotsOf(clone, temporary) : undefined;
    for (const step of clone.steps) {
      const snapshot = snapshots?.get(step.source);
      // A snapshot lacks the volumes that no replica has created yet.
      if (snapshot?.volumes.some((volume) => step.volumes.includes(volume)) === false) continue;
      const candidates = [...(snapshot === undefined ? [] : [snapshot.node]), ...clone.into.liveNodes];
      const node = nodeFor(step, { ...clone, placed }, candidates);
      const cloned = await runStep(clone, step, { snapshot, node }, () => (hasBegun = true));
      placed.push({ step, node: cloned.node });
      done.push(cloned);
      if (flags.json !== true) await show(context, flags, cloned, formatCloned);
    }
    await addToVolumeList(
      client,
      placed.flatMap(({ step }) => (step.isDeclared ? [] : step.into)),
    );
  } catch (error) {
    if (hasBegun) throw new SeveralFailures([error, unfinished(clone, placed, error)]);
    await documents.delete(marker).catch(() => undefined);
    throw error;
  }
  await documents.delete(marker);
  const replaced = done.flatMap((one) => one.replaced ?? []);
  const notes = [
    ...clone.notes,
    ...(replaced.length === 0
      ? []
      : [
          `the replaced data is kept in snapshots; to remove them, run: muster volume rm ${replaced.join(" ")}`,
        ]),
  ];
  if (flags.json === true) await show(context, flags, { cloned: done, notes }, String);
  await printNotes(context, flags, notes);
  // A deployment may need the data of another, so the waits come last.
  await awaitUsers(invocation, done, clone.into.views);
}

function namespaceOf(text: string): string {
  const name = parseNameArgument(text);
  if (name.ok) return name.value;
  throw usageFailure(
    `${JSON.stringify(text)} is not the name of a namespace`,
    "use muster volume clone --all SOURCE_NAMESPACE TARGET_NAMESPACE",
  );
}

/** Makes every check that needs no write. */
async function prepare(
  invocation: Invocation,
  source: string,
  target: string,
  options: Options,
): Promise<Clone> {
  const { client, context } = invocation;
  const { role } = await requireRole(client, "editor", "a clone");
  if (!options.fromBackups) await awaitFilled(invocation, source);
  const [from, into] = await Promise.all([readNamespace(client, source), readNamespace(client, target)]);
  const catalog = options.fromBackups
    ? await readCatalog(client, context, await findAddOns(client, source))
    : undefined;
  if (catalog === undefined) await refuseUnreachableData(client, from);
  const sources = catalog === undefined ? liveSources(from) : backupSources(from, catalog);
  const { steps, notes } = planSteps(sources, into);
  if (steps.length === 0)
    throw new CommandFailure({
      code: "not-found",
      message: `the namespace ${source} has no ${catalog === undefined ? "data" : "backups"} that ${target} can use`,
      next: `muster volume ls${catalog === undefined ? "" : " --backups"} -n ${source} lists them`,
    });
  // A backup does not depend on the present volumes of its namespace.
  const used = steps.flatMap((step) => (catalog === undefined ? [step.source.of, step.into] : step.into));
  await refuseUnfinishedDeletions(client, used);
  for (const step of steps) {
    const sides = [
      { state: from, data: step.source.of },
      { state: into, data: step.into },
    ] as const;
    const users = sides.flatMap(({ state, data }) => deploymentsOf(data, state.views, { withShared: true }));
    const problem = users.map(viewProblem).find((one) => one !== undefined);
    if (role !== "operator" && problem !== undefined) throw new ProblemError(problem);
    if (role === "operator" && (declaresData(from) || catalog !== undefined))
      await checkEditors(invocation, ...sides);
  }
  if (!declaresData(from) || (catalog === undefined && undeclaredRowsOf(from).length > 0))
    refuseSplitUsers(steps, into);
  const isRepeat = (await readMarker(client, target, unfinishedCloneName)) === source;
  const occupied = steps.filter(({ hasData }) => hasData).map((step) => formatData(step.into));
  if (occupied.length > 0 && !options.replace && !isRepeat)
    throw new CommandFailure({
      code: "already-exists",
      message: `${joined(occupied)} already ${occupied.length === 1 ? "has" : "have"} data; nothing was changed`,
      next: "choose another target, or add --replace, which keeps the present data as snapshots",
    });
  const omissions = await omissionNotes(client, from, into, sources, options.isPartial);
  const undeclared = steps.flatMap((step) => (step.isDeclared ? [] : formatData(step.into)));
  const unused =
    undeclared.length === 0
      ? []
      : [
          `no deployment uses ${undeclared.length === steps.length ? "this data" : joined(undeclared)} yet; muster apply -n ${target} starts on it`,
        ];
  const unchecked =
    catalog !== undefined || declaresData(from) || from.silent.length === 0
      ? []
      : [
          `no response from ${joined(from.silent)}, which may have volumes of ${source} that no clone or import has created`,
        ];
  refuseOmissions(unchecked, options.isPartial);
  return {
    invocation,
    from,
    into,
    catalog,
    steps,
    isRepeat,
    notes: [...notes, ...omissions, ...unchecked, ...unused],
  };
}

async function snapshotsOf(
  { invocation, from, steps }: Clone,
  temporary: TemporarySnapshots,
): Promise<ReadonlyMap<Source, SnapshotView>> {
  const sources = [...new Set(steps.map(({ source }) => source))];
  for (;;) {
    const taken = await temporary.take(sources);
    if ((await readMarker(invocation.client, from.name, unfinishedCloneName)) === undefined) return taken;
    await awaitFilled(invocation, from.name);
  }
}

async function runStep(
  { invocation, from, into: target, catalog, steps }: Clone,
  { source, into, volumes, hasData, isDeclared }: Step,
  { snapshot, node }: { readonly snapshot: SnapshotView | undefined; readonly node: NodeId | undefined },
  onBegun: () => void,
): Promise<Cloned> {
  const { client, context, flags } = invocation;
  // An earlier step may have written a shared volume of this one.
  const replace =
    hasData ||
    steps.some(
      (other) => other.source !== source && other.source.shared.some((one) => source.shared.includes(one)),
    );
  const restore = (request: Pick<RestoreRequest, "snapshot" | "volumes">): Promise<SnapshotOperation> =>
    restoreData(
      { ...invocation, hidesNotes: !isDeclared },
      { ...request, into, replace, ...omitUndefined({ node }) },
      (begin) =>
        whenIdle(
          client,
          target.name,
          { signal: context.console.interrupted, timeoutMs: flags.timeout },
          begin,
        ).then(
          (operation) => {
            onBegun();
            return operation;
          },
          (error: unknown) => {
            if (!(error instanceof ProblemError) || hasUnknownOutcome(error)) onBegun();
            throw error;
          },
        ),
    );
  const described = async (done: SnapshotOperation, origin: string): Promise<Cloned> => ({
    source: origin,
    ...done,
    ...(done.name !== undefined && { replaced: (await resultOf(client, done)).argument }),
  });
  if (snapshot !== undefined) {
    const part = snapshot.volumes.filter((volume) => volumes.includes(volume));
    const selection = part.length < snapshot.volumes.length && { volumes: part };
    return described(
      await restore({ snapshot: snapshotKeyOf(snapshot), ...selection }),
      formatData(source.of),
    );
  }
  const backup = defined(source.backup, "the source's backup");
  const users = deploymentsOf(source.of, from.views, { withShared: true });
  const perReplica = source.perReplica.filter((volume) => volumes.includes(volume));
  const importing = {
    ...omitUndefined({ node }),
    ...(perReplica.length > 0 && { perReplica }),
    ...(users.length > 0 && users.every((view) => viewProblem(view) === undefined) && { forEditors: true }),
  };
  const done = await withDownload(
    invocation,
    { ...backup, volumes, identities: Object.fromEntries(volumes.map((volume) => [volume, newIdentity()])) },
    { namespace: from.name, name: `download-${newIdentity().slice(0, 8)}` },
    { catalog: defined(catalog, "the backups"), importing },
    restore,
  );
  return described(done, formatSource(backup));
}

function formatCloned({ of, nodeName, source }: Cloned): string {
  return `${formatData(of)} on ${nodeName}: cloned from ${source}\n`;
}

/** Describes the target after `error`, and has the same exit code. */
function unfinished({ steps, into }: Clone, placed: readonly Placed[], error: unknown): CommandFailure {
  const written = placed.map(({ step }) => step);
  const names = (part: readonly Step[]): string =>
    part.map((step) => formatData(step.into)).join(", ") || "nothing";
  return new CommandFailure({
    code: error instanceof CommandFailure ? error.problem.code : "failed",
    message: `the clone into ${into.name} has not finished: it has written ${names(written)}, but not ${names(steps.filter((step) => !written.includes(step)))}`,
    next: "run the same command again, which copies all volumes anew",
  });
}
