/**
 * Applies declarations to the fleet. Quotas are checked for all of them first; after that, one rejected
 * declaration does not block the others.
 */
import type { MusterClient } from "../client/muster-client.ts";
import { refuseBlindPrune, type Declared, type Key } from "./declared.ts";
import type { ApplyOptions, AreRunning, Work } from "./kind.ts";
import { kinds } from "./kinds.ts";
import { joined, nothingWritten, writeConcurrently, writeEach, type SeveralWrites } from "./batch-writes.ts";
import { requireRole } from "./deployments/permission-check.ts";
import { refuseUnreadPrune } from "./prune-guard.ts";
import { waitForAll } from "./waiting.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { ProblemError } from "../model/problems/problem.ts";
import { deploymentsIn } from "../model/deployment/declaration.ts";
import {
  prepareClaimRecords,
  reconcileNamespaces,
  refuseClaimRemoval,
  withClaimData,
  resolveObjects,
} from "./resolved.ts";
import type { Write } from "./changes.ts";
import { resolveVolumes } from "./volumes/resolve.ts";
import { ReleaseRecorder } from "./releases/recorder.ts";
import type { ReleaseKey } from "./releases/stored.ts";

const pruneWaitMs = 60_000;
/** How often Kubernetes objects are resolved again after another writer has changed one of them. */
const retriesMax = 8;
const retryPauseMs = 100;

interface Written extends SeveralWrites {
  /** Deployments and documents that the files do not declare any more and that were not pruned. */
  readonly left: readonly Key[];
}

export interface Applied extends Written {
  readonly releases: readonly ReleaseKey[];
  /** Problems with the record of a release, which did not stop the apply. */
  readonly warnings: readonly string[];
}

/**
 * Throws only before an attempt's first write. Without pruning, resolves as soon as the writes are accepted; use
 * `waitForAll` to wait for the rollout.
 */
export async function apply(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions = {},
): Promise<Applied> {
  if (options.prune === true) refuseBlindPrune(declared);
  const recorder = options.release && new ReleaseRecorder(client, options.release);
  const { releases = [], warnings = [] } = recorder ?? {};
  const written = await applyWithRetries(client, declared, options, recorder).catch((error: unknown) => {
    // The caller of an atomic apply needs the releases in order to undo them.
    if (releases.length === 0 || options.release?.isAtomic !== true) throw error;
    return { ...nothingWritten, refusals: [error], isCutOff: true, left: [] };
  });
  await recorder?.finish(written);
  const unconfirmed = written.writes.flatMap((one) => (one.kind === "deployment" && one.unconfirmed) || []);
  return { ...written, refusals: [...written.refusals, ...unconfirmed], releases, warnings };
}

async function applyWithRetries(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions,
  recorder: ReleaseRecorder | undefined,
): Promise<Written> {
  let applied = await applyResolved(
    client,
    await resolveObjects(client, declared, options),
    options,
    recorder,
  );
  for (let retry = 0; retry < retriesMax; retry += 1) {
    if (declared.kubernetes === undefined || !applied.refusals.some(isConcurrentWrite)) break;
    // A random pause keeps the same writers from colliding again.
    await Bun.sleep(Math.random() * retry * retryPauseMs);
    const resolved = await resolveObjects(client, declared, { ...options, onMessages: undefined });
    const again = await applyResolved(client, resolved, options, recorder);
    const writes = new Map(applied.writes.map((write) => [deploymentName(write.key), write]));
    for (const write of again.writes)
      if (write.response.changed || !writes.has(deploymentName(write.key)))
        writes.set(deploymentName(write.key), write);
    applied = { ...again, writes: [...writes.values()] };
  }
  return applied;
}

function isConcurrentWrite(error: unknown): boolean {
  return error instanceof ProblemError && ["changed", "already-exists"].includes(error.problem.code);
}

/** Writes one kind after the other. Deployments are computed from documents, so a refused document stops them. */
async function writeAll(works: readonly Work[], isAtomic: boolean): Promise<SeveralWrites> {
  let all = nothingWritten;
  for (const work of works) {
    if (all.refusals.length > 0) return { ...all, untried: [...all.untried, ...work.steps] };
    const written = await (work.isConcurrent === true ? writeConcurrently : writeEach)(
      work.steps,
      (step) => step.write(),
      isAtomic,
    );
    all = joined(
      all,
      written.isCutOff || (isAtomic && written.refusals.length > 0) ? written : await work.finish(written),
    );
  }
  return all;
}

async function applyResolved(
  client: MusterClient,
  withObjects: Declared,
  options: ApplyOptions,
  recorder: ReleaseRecorder | undefined,
): Promise<Written> {
  const declared = await resolveVolumes(client, withObjects, options);
  const works = await Promise.all(kinds.map((kind) => kind.work(client, declared, options)));
  const specs = deploymentsIn(declared.declarations);
  const undeclared = works.flatMap((work) => work.left);
  if (options.prune === true) {
    if (undeclared.length > 0) await requireRole(client, "editor", "pruning");
    refuseUnreadPrune(declared.coverage, undeclared);
    await refuseClaimRemoval(client, undeclared, specs);
  }
  const refusals = works.flatMap((work) => work.refusals);
  if (refusals.length > 0) return { ...nothingWritten, refusals, left: undeclared };
  const recordClaims = await prepareClaimRecords(client, [
    ...(declared.resolved?.namespaces ?? []),
    ...(options.prune === true ? undeclared.map(({ namespace }) => namespace) : []),
  ]);
  await recorder?.begin(works);
  const written = await withClaimData(
    client,
    declared,
    await writeAll(works, options.release?.isAtomic === true),
  );
  const reported = works.flatMap((work) => work.reportOrder ?? work.steps);
  const places = new Map(reported.map((key, at) => [deploymentName(key), at]));
  const placeOf = ({ key }: Write): number => places.get(deploymentName(key)) ?? 0;
  let done: SeveralWrites = {
    ...written,
    writes: written.writes.toSorted((a, b) => placeOf(a) - placeOf(b)),
  };
  const failures: unknown[] = [];
  const waitUntilRunning: AreRunning = async (writes) => {
    const { missed } = await waitForAll(client, writes, {
      timeoutMs: pruneWaitMs,
      work: { seenMs: 0 },
      signal: new AbortController().signal,
    });
    failures.push(...missed.map(({ failure }) => failure));
    return missed.length === 0;
  };
  let running: Promise<boolean> | undefined;
  const areRunning: AreRunning = (more) =>
    (running ??= (options.areRunning ?? waitUntilRunning)(
      [...done.writes, ...more].filter(({ end }) => end === undefined),
      recorder?.releases ?? [],
    ));
  for (const work of works.toReversed()) {
    // Prune only if every write succeeded, so that a renamed deployment keeps running until its replacement
    // runs.
    const mayPrune = options.prune === true && done.refusals.length === 0;
    const pruned = mayPrune ? await work.prune(areRunning) : { ...nothingWritten, refusals: work.heldUp };
    done = joined(done, pruned);
  }
  if (!done.isCutOff) await recordClaims();
  const deleted = new Set(
    done.writes.flatMap(({ key, end }) => (end === "deleted" ? deploymentName(key) : [])),
  );
  const left = undeclared.filter((key) => !deleted.has(deploymentName(key)));
  // The specs already omit the objects to prune. Reconciling before those are gone would undo that.
  if (done.refusals.length === 0 && (declared.resolved?.isPruning !== true || left.length === 0)) {
    const pruned = done.writes.flatMap(({ kind, key, end }) =>
      kind === "document" && end === "deleted" ? key.namespace : [],
    );
    failures.push(
      ...(await reconcileNamespaces(client, [...(declared.resolved?.namespaces ?? []), ...pruned])),
    );
  }
  return { ...done, refusals: [...done.refusals, ...failures], left };
}
