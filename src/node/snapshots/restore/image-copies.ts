/** Copies the new data into a mounted image, and the replaced data out of it. Neither copy fills its disk. */
import { formatMemory } from "../../../format/bytes.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import {
  formatData,
  formatSnapshot,
  type DataRef,
  type SnapshotRecord,
} from "../../../model/storage/snapshot.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { VolumeUsage } from "../../../ports/replicated-disks.ts";
import type { SnapshotStore } from "../../../ports/snapshot-store.ts";
import type { SwapSite, VolumeSwaps } from "../../../ports/volume-swaps.ts";
import type { MountedImage } from "../../replication/replication-ports.ts";
import type { Work } from "../steps.ts";

export interface ImageCopiesPorts {
  readonly swaps: VolumeSwaps;
  readonly snapshots: SnapshotStore;
  readonly clock: Clock;
}

const pollMs = 100;
/** The part of an image that stays free for the application. */
const reserveShare = 0.1;
const reserveBytesMax = 2 ** 30;
const reserveInodes = 256;

/** Throws ProblemError unless the image has room for more data. */
export function checkRoom(ref: DataRef, usage: VolumeUsage, { bytes = 0, files = 0 }): void {
  const { sizeBytes, usedBytes, freeInodes } = usage;
  const roomBytes = sizeBytes - usedBytes - Math.min(reserveShare * sizeBytes, reserveBytesMax);
  if (bytes <= roomBytes && files + reserveInodes <= freeInodes) return;
  const lack = bytes > roomBytes ? formatMemory(Math.ceil(bytes - roomBytes)) : "the inodes";
  throw new ProblemError({
    code: "conflict",
    message: `the storage of ${formatData(ref)} (${formatMemory(sizeBytes)}) lacks ${lack} to keep the restored data beside the present data`,
    next: "increase storage in its manifest or delete files in the volume, and try again",
  });
}

export async function stageInImage(
  { swaps, clock }: ImageCopiesPorts,
  image: MountedImage,
  ref: DataRef,
  { id, signal, progress }: Work,
): Promise<void> {
  const size = await swaps.measure({ signal }, id);
  const before = await image.usage();
  if (before === undefined) throw new Error("the volume does not respond");
  checkRoom(ref, before, size);
  const check = async (): Promise<void> => {
    const usage = await image.usage();
    if (usage === undefined) return;
    progress(Math.min(size.bytes, Math.max(0, usage.usedBytes - before.usedBytes)));
    checkRoom(ref, usage, {});
  };
  await watched(clock, { ...image, signal }, check, (site) => swaps.stage(site, id));
}

/** Makes the replaced data a snapshot with the ID `draft`, unless an earlier attempt has saved it. */
export async function saveFromImage(
  { swaps, snapshots, clock }: ImageCopiesPorts,
  image: SwapSite,
  replaced: SnapshotRecord,
  { id: draft, progress }: Pick<Work, "id" | "progress">,
): Promise<void> {
  const isSaved = (one: SnapshotRecord): boolean =>
    one.atMs === replaced.atMs && formatSnapshot(one) === formatSnapshot(replaced);
  if ((await snapshots.list()).some(isSaved)) return;
  // The operation's draft still has the new data.
  await snapshots.remove(draft);
  const { bytes } = await swaps.measure(image, replaced.id);
  const full = new Error(`the node's disk has no room for ${formatMemory(bytes)}`);
  const before = await snapshots.room();
  if (bytes > before) throw full;
  const check = async (): Promise<void> => {
    const room = await snapshots.room();
    if (room < 0) throw full;
    progress(Math.min(bytes, Math.max(0, before - room)));
  };
  try {
    await snapshots.createDraft(draft);
    await watched(clock, image, check, (site) => swaps.copyOut(site, replaced.id, draft));
    // The copy of an image that was unmounted meanwhile may be incomplete.
    image.signal.throwIfAborted();
    await snapshots.finish({ ...replaced, id: draft });
  } catch (error) {
    await snapshots.remove(draft);
    throw error;
  }
}

/** Repeats `check` during a copy, and ends the copy with the error of `check`. */
async function watched(
  clock: Clock,
  site: SwapSite,
  check: () => Promise<void>,
  copy: (site: SwapSite) => Promise<void>,
): Promise<void> {
  const stop = new AbortController();
  const signal = AbortSignal.any([site.signal, stop.signal]);
  const watch = async (): Promise<void> => {
    for (; !signal.aborted; await pause(clock, pollMs, signal)) await check();
  };
  watch().catch((error: unknown) => stop.abort(error));
  try {
    await copy({ ...site, signal });
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    stop.abort();
  }
}
