/** Copies plain volumes into a draft: live passes first, and then a last pass while their writers are frozen. */
import { type Problem, ProblemError } from "../../model/problems/problem.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import type { Clock } from "../../ports/clock.ts";
import type { LiveCopy, SnapshotStore } from "../../ports/snapshot-store.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import { FrozenWriters, type FrozenWritersPorts } from "./frozen-writers.ts";
import type { Data, Work } from "./steps.ts";

export interface CopyPlainPorts extends FrozenWritersPorts {
  readonly snapshots: Pick<SnapshotStore, "copyVolumes">;
  readonly volumes: Pick<VolumeStore, "directoryKeys">;
}

const livePassesMax = 5;
/** After a pass as short as this, another live pass would gain little. */
const shortPassMs = 100;
/** The passes no longer converge once a pass takes this share of the previous one's time. */
const steadyShare = 0.75;

/**
 * Returns the data without the volumes that no container has created yet. Rejects if none is left, or if a running
 * writer cannot be frozen.
 */
export async function checkPlain(ports: CopyPlainPorts, whole: Data): Promise<Data> {
  const directoryKeys = await ports.volumes.directoryKeys();
  const data = {
    ...whole,
    volumes: new Map([...whole.volumes].filter(([, { key }]) => directoryKeys.has(key))),
  };
  if (data.volumes.size === 0)
    throw new ProblemError({
      code: "conflict",
      message: `the node of ${formatData(data.ref)} has none of its volumes`,
      next: "take the snapshot after a container has started with them",
    });
  const problem = new FrozenWriters(ports, data, directoryKeys).refusal();
  if (problem !== undefined) throw new ProblemError(problem);
  return data;
}

/** Fills the draft, and returns the wall-clock time at which the volumes had its content. */
export async function copyPlain(
  ports: CopyPlainPorts,
  data: Data,
  work: Work,
  withinMs: number,
): Promise<number> {
  const writers = new FrozenWriters(ports, data, await ports.volumes.directoryKeys());
  const subject = `the snapshot of ${formatData(data.ref)}`;
  work.enter("copying");
  const copy = await ports.snapshots.copyVolumes(work.id, data.volumes, work);
  try {
    const expectedMs = await livePasses(ports.clock, copy, withinMs);
    if (expectedMs > withinMs && writers.hasWriters)
      throw new ProblemError(
        tooSlow(
          `${subject} would pause its containers for about ${seconds(expectedMs)}, and the limit is ${seconds(withinMs)}; nothing was paused`,
        ),
      );
    const exceeded = (limitMs: number): Problem =>
      tooSlow(
        `${subject} was discarded, because the pause of its containers reached the limit of ${seconds(limitMs)}`,
      );
    const atMs = await writers.during(work, { withinMs, exceeded }, () => copy.lastPass());
    work.enter("syncing");
    await copy.complete();
    return atMs;
  } finally {
    await copy.close();
  }
}

/** Repeats live passes while they get shorter. Returns the duration of the latest, which predicts the pause. */
async function livePasses(clock: Clock, copy: LiveCopy, withinMs: number): Promise<number> {
  let previousMs = Infinity;
  for (let count = 1; ; count++) {
    const start = clock.now();
    // The sync does not count, because the last pass syncs after the thaw.
    let readAt: number | undefined;
    await copy.pass(() => (readAt = clock.now()));
    const tookMs = (readAt ?? clock.now()) - start;
    const isSteady = tookMs >= steadyShare * previousMs;
    // A single slow pass does not refuse the snapshot, because the machine may have been busy for a moment.
    const isDecided =
      tookMs <= withinMs ? isSteady || tookMs <= shortPassMs : isSteady && count > 2 && previousMs > withinMs;
    if (isDecided || count === livePassesMax) return tookMs;
    previousMs = tookMs;
  }
}

function tooSlow(message: string): Problem {
  const next =
    "allow a longer pause with --within; the pause grows with the number of files, which `copies: 2` avoids; for large files that keep changing, a file system with reflinks (XFS or Btrfs) or the database's own dump also helps";
  return { code: "conflict", message, next };
}

function seconds(durationMs: number): string {
  return `${Math.ceil(durationMs) / 1_000} s`;
}
