/** Imports tar archives into volumes: each becomes a temporary snapshot, which a restore then uses up. */
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { hasCode, hasUnknownOutcome, ignoreRefusal, ProblemError } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { DataRef, RestoreRequest, SnapshotOperation } from "../../../model/storage/snapshot.ts";
import { deploymentsOf } from "../../../model/storage/volumes.ts";
import { show } from "../../root.ts";
import { withSteps } from "../../terminal/progress-line.ts";
import { addToVolumeList } from "../namespaces/volume-list.ts";
import { formatCopied, resultOf, runOperation, type Invocation } from "../snapshots/progress.ts";
import { awaitUsers, formatUndo, restoreData } from "../snapshots/run-restore.ts";
import { findImportTarget, formatTarget, type ArchiveTarget } from "./archive-target.ts";
import { OperationWatch } from "./operation-watch.ts";
import { decompressed, type Source } from "./sources.ts";

export interface ImportSource extends Source {
  readonly data: DataRef;
  /** Selects one volume, if `data` is a deployment with several. */
  readonly volume?: string;
  /** The source's name in messages. */
  readonly label: string;
  /** The node for data that no node has yet. */
  readonly node?: NodeId;
  /** New data of one group goes to the node of the group's first source. */
  readonly group?: string;
}

export type ImportOptions = Pick<RestoreRequest, "replace" | "forgetLost">;

interface Planned {
  readonly source: ImportSource;
  readonly target: ArchiveTarget;
  readonly node: NodeId;
}

/** Checks all targets, then uploads all archives, and only then changes any data. Prints the results. */
export async function importArchives(
  invocation: Invocation,
  sources: readonly ImportSource[],
  options: ImportOptions = {},
): Promise<void> {
  const { client, context, flags } = invocation;
  const plans = await check(invocation, sources, options);
  const namespaces = new Set(sources.map(({ data }) => data.namespace));
  const before = (await Promise.all([...namespaces].map((one) => client.deployments(one)))).flat();
  const results: (SnapshotOperation & { volume: string; source: string; replaced: string | undefined })[] =
    [];
  using watch = new OperationWatch(client);
  try {
    const uploads: (Planned & { readonly snapshot: SnapshotOperation })[] = [];
    for (const plan of plans)
      uploads.push({ ...plan, snapshot: await upload(invocation, watch, plan, options) });
    for (const { source, target, node, snapshot } of uploads) {
      const done = await restoreData(invocation, {
        snapshot,
        into: snapshot.of,
        consume: true,
        node,
        ...options,
      });
      const replaced = done.name === undefined ? undefined : (await resultOf(client, done)).argument;
      const volume = formatTarget(target);
      results.push({ ...done, volume, source: source.label, replaced });
      const line = `${volume} on ${done.nodeName}: imported from ${sanitize(source.label)}\n`;
      if (flags.json !== true) await context.console.write(line + formatUndo(replaced, options));
    }
  } catch (error) {
    await watch.discard();
    if (results.length > 0 && flags.json !== true)
      await context.console.writeError(
        `note: only ${joined(results.map(({ volume }) => volume))} got the new data\n`,
      );
    throw error;
  }
  const active = before.filter(isKnown).filter(({ status }) => status === "active");
  const undeclared = results.flatMap(({ of }) => (deploymentsOf(of, active).length === 0 ? of : []));
  await addToVolumeList(client, undeclared).catch(ignoreRefusal);
  await show(context, flags, results, () => "");
  await awaitUsers(invocation, results, before);
}

async function check(
  invocation: Invocation,
  sources: readonly ImportSource[],
  options: ImportOptions,
): Promise<readonly Planned[]> {
  const plans: Planned[] = [];
  for (const source of sources) {
    const { data, volume, group } = source;
    const target = await findImportTarget(invocation.client, [
      { data, ...(data.name !== undefined && volume !== undefined && { volumes: [volume] }) },
    ]);
    const first = plans.find((plan) => group !== undefined && plan.source.group === group);
    const { node, nodeName } = await begin(
      invocation,
      { source, target, node: source.node ?? first?.node },
      { ...options, dryRun: true },
    );
    if (node !== (source.node ?? node))
      throw new CommandFailure({
        code: "conflict",
        message: `${formatTarget(target)} is on ${nodeName}, and an import does not move it`,
        next: "omit --node, or move the volume first with muster volume move",
      });
    plans.push({ source, target, node });
  }
  return plans;
}

function begin(
  { client }: Invocation,
  { source, target, node }: Omit<Planned, "node"> & { readonly node: NodeId | undefined },
  archive: ImportOptions & { readonly dryRun?: true },
): Promise<SnapshotOperation> {
  const name = `import-${crypto.randomUUID().slice(0, 8)}`;
  const request = {
    of: target.data,
    volumes: [target.volume],
    name,
    atMs: Date.now(),
    bytes: source.bytes ?? 0,
  };
  return client.uninterrupted().snapshots.beginImport({ ...request, archive, ...omitUndefined({ node }) });
}

async function upload(
  invocation: Invocation,
  watch: OperationWatch,
  plan: Planned,
  options: ImportOptions,
): Promise<SnapshotOperation> {
  const { client, context } = invocation;
  const { source, target } = plan;
  const { interrupted } = context.console;
  const begun = await begin(invocation, plan, options);
  watch.add(begun);
  const step = `${formatTarget(target)} on ${begun.nodeName}: importing ${source.label}`;
  // The reason is the error of the source, which the HTTP client would report as a broken connection.
  const ended = new AbortController();
  try {
    await withSteps(invocation, async (setStep) => {
      setStep(step);
      async function* counted(): AsyncGenerator<Uint8Array> {
        let copiedBytes = 0;
        for await (const chunk of source.open()) {
          setStep(step, formatCopied({ ...begun, copiedBytes: (copiedBytes += chunk.length) }));
          yield chunk;
        }
      }
      const chunks = decompressed(counted(), source.label);
      const archive = new ReadableStream<Uint8Array>({
        async pull(controller) {
          const next = await chunks.next().catch((error: unknown) => ended.abort(error));
          if (next?.done === false) controller.enqueue(next.value);
          else if (next?.done === true) controller.close();
        },
      });
      await client.snapshots
        .writeArchive(begun, archive, AbortSignal.any([interrupted, ended.signal, watch.failed]))
        .finally(() => void chunks.return(undefined).catch(() => {}));
    });
  } catch (error) {
    if (interrupted.aborted)
      throw new CommandFailure({ code: "interrupted", message: "cancelled; the data is unchanged" });
    const [isLocal, hadFailed] = [ended.signal.aborted, watch.failed.aborted];
    // A node that refuses an archive closes the connection, possibly before the response has arrived.
    if (!isLocal && !hadFailed && !(error instanceof ProblemError)) await watch.poll();
    throw notImported(source, isLocal ? ended.signal.reason : (watch.failed.reason ?? error));
  }
  // The notes of an upload name the files that were left out.
  return runOperation({ ...invocation, hidesNotes: false }, () =>
    client.uninterrupted().snapshots.operation(begun),
  );
}

function notImported({ label }: ImportSource, cause: unknown): Error {
  const known = cause instanceof ProblemError || cause instanceof CommandFailure ? cause.problem : undefined;
  // The refusal of a quota has its details in `places`.
  if (cause instanceof ProblemError && (cause.problem.places ?? hasCode(cause, "forbidden", "unauthorized")))
    return cause;
  return new CommandFailure({
    code: known?.code ?? "failed",
    message: `cannot import ${label}, and nothing was changed: ${known?.message ?? errorMessage(cause)}`,
    // An upload changes no data, even if the agent has received all of it.
    ...omitUndefined({ next: hasUnknownOutcome(cause) ? "run the command again" : known?.next }),
  });
}
