/** The steps for plain volumes whose disk has no room for a second copy: uploads, and restores in place (B6). */
import { formatMemory } from "../../format/bytes.ts";
import { formatDiscarded } from "../../format/missing-data.ts";
import { causeText } from "../../model/causes/cause.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { formatData, matchesData, type DataRef } from "../../model/storage/snapshot.ts";
import type { SnapshotStore } from "../../ports/snapshot-store.ts";
import type { OwnedVolume, VolumeCopier } from "../../ports/volume-copier.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import { unfinished } from "../moving/fence.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { isRun, type Holds } from "./restore/holds.ts";
import { plainUsers, refuseImport } from "./restore/targets.ts";
import type { Data, Work } from "./steps.ts";

export interface LiveFilesPorts {
  readonly snapshots: SnapshotStore;
  readonly volumes: VolumeStore;
  readonly copier: Pick<VolumeCopier, "freeBytes">;
  readonly promiseTable: PromiseTableDriver;
}

export function refuseReplicated({ slot, ref }: Data, action: string): void {
  if (slot !== undefined)
    throw new ProblemError({
      code: "unsupported",
      message: `${formatData(ref)} is replicated, and only plain volumes can be ${action}`,
      next: "make room on its node, or remove copies",
    });
}

/** Rejects with ProblemError if a restore in place has deleted the files of one of the volumes. */
export async function refuseDiscarded(
  snapshots: Pick<SnapshotStore, "findVolume">,
  ref: DataRef,
  volumes: Iterable<OwnedVolume>,
): Promise<void> {
  for (const place of volumes)
    if ((await snapshots.findVolume(place))?.isDiscarded === true)
      throw new ProblemError({
        code: "not-found",
        message: formatDiscarded(place.volume, ref),
      });
}

/** Returns the directories of the volumes that have files, by their names in a snapshot. */
export async function liveDirectories(
  { snapshots }: Pick<LiveFilesPorts, "snapshots">,
  { volumes }: Data,
): Promise<ReadonlyMap<string, string>> {
  const directories = new Map<string, string>();
  for (const [name, place] of volumes) {
    const found = await snapshots.findVolume(place);
    if (found?.isDiscarded === false) directories.set(name, found.path);
  }
  return directories;
}

/** Rejects with ProblemError unless `bytes` fit the disk without the present files. Live data may use the reserve. */
export async function checkFit(
  { snapshots, copier }: LiveFilesPorts,
  data: Data,
  bytes: number,
): Promise<void> {
  const presentBytes = await snapshots.measureVolumes([...data.volumes.values()]);
  // A deletion does not free the blocks that a snapshot shares.
  const sharing = (await snapshots.hasReflinks()) ? await snapshots.list() : [];
  const sharedBytes = sharing
    .filter(({ of, volumes }) => matchesData(data.ref, of) || volumes.some((one) => data.volumes.has(one)))
    .reduce((sum, one) => sum + one.bytes, 0);
  const roomBytes = (await copier.freeBytes()) + Math.max(0, presentBytes - sharedBytes);
  if (bytes > roomBytes)
    throw new ProblemError({
      code: "conflict",
      message: `the backup needs ${formatMemory(bytes)}, but the disk of ${formatData(data.ref)} has only ${formatMemory(roomBytes)} even without the present data; nothing was changed`,
      next: "remove snapshots on that node, or enlarge its disk",
    });
}

/** Stops the users, and deletes the files. The users' next instances wait until a restore has filled the volumes. */
export async function discardData(
  ports: LiveFilesPorts,
  holds: Holds,
  data: Data,
  work: Work,
): Promise<void> {
  const { snapshots, volumes, promiseTable } = ports;
  if ((await liveDirectories(ports, data)).size === 0) return;
  const isUser = await plainUsers(volumes, data);
  const releaseRuns = await holds.awaitRuns(isUser, work);
  using atEnd = new DisposableStack();
  atEnd.defer(holds.add(isUser));
  releaseRuns();
  work.enter("stopping");
  await holds.awaitStop(isUser, work.signal);
  refuseImport(promiseTable, isUser);
  work.enter("discarding");
  // The held instances have passed the step `mount`, which would make them wait. A run has not, and keeps its try.
  atEnd.defer(() => {
    const users = unfinished(promiseTable).filter((terms) => isUser(terms) && !isRun(terms));
    promiseTable.giveBack(
      users.map(({ id }) => id),
      causeText("stopped-for-restore"),
    );
  });
  for (const place of data.volumes.values()) await snapshots.discardVolume(work.id, place);
}
