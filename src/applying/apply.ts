/**
 * Applies declarations to the fleet. Quotas are checked for all of them first; after that, one rejected
 * declaration does not block the others.
 */
import type { MusterClient } from "../client/muster-client.ts";
import { refuseBlindPrune, type Declared } from "./declared.ts";
import type { ApplyOptions, AreRunning, Key, Write } from "./kind.ts";
import { kinds } from "./kinds.ts";
import { joined, nothingWritten, writeEach, type SeveralWrites } from "./batch-writes.ts";
import { refuseUnreadPrune } from "./prune-guard.ts";
import { waitForAll } from "./waiting.ts";
import { deploymentName } from "../model/deployment/spec.ts";

const pruneWaitMs = 60_000;

export interface Applied extends SeveralWrites {
  /** Deployments that the files do not declare any more and that were not pruned. */
  readonly left: readonly Key[];
}

/**
 * Throws only before the first write. Without pruning, resolves as soon as the writes are accepted; use
 * `waitForAll` to wait for the rollout.
 */
export async function apply(
  client: MusterClient,
  declared: Declared,
  options: ApplyOptions = {},
): Promise<Applied> {
  if (options.prune === true) refuseBlindPrune(declared);
  const works = await Promise.all(kinds.map((kind) => kind.work(client, declared, options)));
  if (options.prune === true)
    refuseUnreadPrune(
      declared.coverage,
      works.flatMap((work) => work.left),
    );
  const refusals = works.flatMap((work) => work.refusals);
  if (refusals.length > 0) return { ...nothingWritten, refusals, left: works.flatMap((work) => work.left) };
  const steps = works.flatMap((work) => work.steps);
  let written = await writeEach(steps, (step) => step.write());
  for (const work of works) if (!written.isCutOff) written = await work.finish(written);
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
      signal: new AbortController().signal,
    });
    failures.push(...missed.map(({ failure }) => failure));
    return missed.length === 0;
  };
  const areRunning: AreRunning = (more) =>
    (options.areRunning ?? waitUntilRunning)(
      [...done.writes, ...more].filter(({ end }) => end === undefined),
    );
  for (const work of works.toReversed()) {
    // Prune only if every write succeeded, so that a renamed deployment keeps running until its replacement
    // runs.
    const mayPrune = options.prune === true && done.refusals.length === 0;
    const pruned = mayPrune ? await work.prune(areRunning) : { ...nothingWritten, refusals: work.heldUp };
    done = joined(done, pruned);
  }
  const deleted = new Set(
    done.writes.flatMap(({ key, end }) => (end === "deleted" ? deploymentName(key) : [])),
  );
  const left = works.flatMap((work) => work.left).filter((key) => !deleted.has(deploymentName(key)));
  return { ...done, refusals: [...done.refusals, ...failures], left };
}
