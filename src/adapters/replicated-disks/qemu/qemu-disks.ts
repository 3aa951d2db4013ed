/**
 * Replicated disks on qemu-storage-daemon. No code of Muster is in the path of a write, and all state is in
 * files, so a new agent has nothing to recover. See docs/internals/replicated-disks.md.
 */
import { existsSync, mkdirSync, realpathSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { CopyMetadata, ImageFault } from "../../../model/storage/replication.ts";
import {
  DamagedFileSystemError,
  SnapshotInterruptedError,
  UnfinishedRestoreError,
  type CopyId,
  type LinkTarget,
  type MountMode,
  type MountStatus,
  type OverwrittenBlocks,
  type ReplicatedDisks,
  type SnapshotControl,
  type StoredCopy,
  type VolumeDirectories,
} from "../../../ports/replicated-disks.ts";
import { VolumeError } from "../../../ports/volume-store.ts";
import { applyPatch, readDigests, readMismatches, readPatches } from "./image/comparison.ts";
import { CopyDirectory, partialPrefix } from "./image/copy-directory.ts";
import { CheckError, hasSuperblock, recordedDataBytes } from "./image/ext4.ts";
import { type CacheMode, diskOptions } from "./image/image-file.ts";
import { setSynchronous } from "./image/sync-attribute.ts";
import { contentMountName } from "./image/volume-content.ts";
import { checkListener } from "./daemon-start.ts";
import { PrimaryMount } from "./primary/primary-mount.ts";
import { capacityAt } from "./requirements.ts";
import { RunDirectory } from "./run-directory.ts";
import { OverwrittenFiles } from "./secondary/overwritten-files.ts";
import { startServer, stopSavingBlocks, stopServer } from "./secondary/server.ts";
import { UndoLog } from "./secondary/undo-log.ts";
import { ImageSnapshots, InterruptedError, snapshotPrefix } from "./snapshot/image-snapshots.ts";
import { removeMountPoint } from "./tools.ts";

export interface QemuDisksOptions extends CacheMode {
  /** Has one directory for each copy. */
  readonly root: string;
}

interface Copy {
  readonly files: CopyDirectory;
  readonly primary: PrimaryMount;
  readonly secondary: RunDirectory;
  readonly undo: UndoLog;
  readonly snapshots: ImageSnapshots;
}

/** Other directories, such as an operator's duplicate of a copy, are ignored. */
const copyName = /^([0-9a-f]{32}-\d+)(?:\.old-\d+)?$/;

export class QemuDisks implements ReplicatedDisks {
  readonly #root: string;
  readonly #mode: CacheMode;
  readonly #overwritten: OverwrittenFiles;
  readonly #copies = new Map<CopyId, Copy>();
  /** Orders the changes of a copy's files and role. Never held while waiting for a link. */
  readonly #locks = new KeyedMutex();

  constructor({ root, ...mode }: QemuDisksOptions) {
    mkdirSync(root, { recursive: true, mode: 0o700 });
    this.#root = realpathSync(root);
    this.#mode = mode;
    this.#overwritten = new OverwrittenFiles(this.#root, copyName);
  }

  async capacity(): ReturnType<ReplicatedDisks["capacity"]> {
    return capacityAt(this.#root, await this.#overwritten.totalBytes().catch(() => 0));
  }

  /** Rejects if a record is unreadable, because the caller could replace a missing copy with an empty one. */
  async list(prefix = ""): Promise<readonly StoredCopy[]> {
    const entries = await readdir(this.#root, { withFileTypes: true }).catch((error: unknown) => {
      throw copyError("list", "directories", error);
    });
    const copies: StoredCopy[] = [];
    for (const { name } of entries.filter((entry) => !entry.isFile())) {
      // In the background, because the removal can wait for a link. After a failure, the next call tries again.
      if (name.startsWith(snapshotPrefix))
        this.#use("clean up", name.slice(snapshotPrefix.length), ({ snapshots }) =>
          snapshots.removeLeftovers(),
        ).catch(() => undefined);
      if (name.startsWith(partialPrefix)) {
        const id = name.slice(partialPrefix.length);
        if (!this.#locks.isHeld(id))
          await this.#change("clean up", id, ({ files }) => files.removePartial()).catch(() => undefined);
        continue;
      }
      const slot = copyName.exec(name)?.[1];
      if (slot === undefined || !name.startsWith(prefix)) continue;
      try {
        const copy = await new CopyDirectory(this.#root, name, this.#mode).read();
        if (slot === `${copy.metadata.deployment}-${copy.metadata.replica}`) copies.push(copy);
      } catch (error) {
        // No replica starts on an old copy, and the ID of replica 1 is also a prefix of that of replica 10.
        const isNeeded = name === slot && (name === prefix || !copyName.test(prefix));
        if (isNeeded && (await readdir(this.#root)).includes(name)) throw copyError("read", name, error);
      }
    }
    return copies;
  }

  check(id: CopyId): Promise<ImageFault | undefined> {
    return this.#use("check", id, async (copy) => (await copy.files.check()) ?? superblockFault(copy));
  }

  probe(id: CopyId): Promise<void> {
    return this.#use("write to", id, async ({ files, primary }) => {
      await files.probe();
      await primary.daemon.ping();
    });
  }

  acceptImage(id: CopyId): Promise<void> {
    return this.#change("accept the image of", id, ({ files }) => files.acceptImage());
  }

  create(id: CopyId, metadata: CopyMetadata, sizeBytes: number, content?: VolumeDirectories): Promise<void> {
    return this.#change("create", id, async (copy) => {
      const { files } = copy;
      if ((await files.check())?.kind === "metadata") {
        await ensureUnused(copy);
        await files.setAsideUnknown({ metadata, sizeBytes });
      }
      if (existsSync(files.path)) throw new Error("the copy already exists");
      await this.#overwritten.makeRoom(sizeBytes);
      await files.create({ metadata, sizeBytes }, content);
    });
  }

  writeMetadata(id: CopyId, metadata: CopyMetadata): Promise<void> {
    return this.#change("write the metadata of", id, (copy) =>
      updateMetadata(copy, metadata, metadata.writtenMs),
    );
  }

  undoResync(id: CopyId): Promise<void> {
    return this.#change("undo the resync of", id, async (copy) => {
      const {
        beforeResync,
        metadata: { checkpoint: _checkpoint, ...metadata },
      } = await copy.files.checkedRecord();
      if (beforeResync === undefined) return;
      await ensureUnused(copy);
      // A copy that is rolled back in part has not reached any checkpoint.
      await copy.files.update(metadata);
      await copy.undo.rollBack();
      await updateMetadata(copy, beforeResync, undefined);
    });
  }

  reserve(id: CopyId, sizeBytes: number): Promise<void> {
    return this.#change("reserve space for", id, async ({ files }) => {
      await this.#overwritten.makeRoom(sizeBytes - (await files.read()).sizeBytes);
      await files.reserve(sizeBytes);
    });
  }

  extract(id: CopyId, into: VolumeDirectories): Promise<void> {
    return this.#change("extract", id, async (copy) => {
      await ensureUnused(copy);
      await readConsistent(copy);
      await copy.files.extract(into);
    });
  }

  dataBytes(id: CopyId): Promise<number> {
    return this.#use("measure", id, async ({ files, primary }) => {
      if (primary.isMounted) return primary.dataBytes();
      await using image = await files.open("read");
      return await recordedDataBytes(image.file);
    });
  }

  snapshot(id: CopyId, into: VolumeDirectories, control: SnapshotControl): Promise<void> {
    return this.#use("take a snapshot of", id, async (copy) => {
      // The lock covers only the start. A later change of the copy interrupts the snapshot.
      const { done } = await this.#locks.run(id, async () => {
        const { sizeBytes } = await readConsistent(copy);
        if (copy.secondary.isRunning("server"))
          throw new InterruptedError("the copy is in use as the secondary");
        return { done: copy.snapshots.take(sizeBytes, into, control) };
      });
      await done;
    });
  }

  setAside(id: CopyId, atMs: number, { expires } = { expires: false }): Promise<void> {
    return this.#change("set aside", id, async (copy) => {
      await ensureUnused(copy);
      await copy.files.setAside(atMs, expires);
      this.#copies.delete(id);
    });
  }

  remove(id: CopyId): Promise<void> {
    return this.#change("remove", id, async (copy) => {
      await ensureUnused(copy);
      await copy.files.remove();
      this.#copies.delete(id);
    });
  }

  listOverwritten(): Promise<readonly OverwrittenBlocks[]> {
    return this.#overwritten.list().catch((error: unknown) => {
      throw copyError("list the overwritten blocks of", "directories", error);
    });
  }

  removeOverwritten(blocks: OverwrittenBlocks): Promise<void> {
    return this.#overwritten.remove(blocks).catch((error: unknown) => {
      throw copyError("remove the overwritten blocks of", blocks.copy, error);
    });
  }

  mount(
    id: CopyId,
    checkpoint: string,
    { repairs = false, writeThrough = false }: MountMode = {},
  ): Promise<void> {
    return this.#change("mount", id, async (copy) => {
      const { files, primary } = copy;
      // A half-done mount is not started again: the new checkpoint would lack the first attempt's writes.
      if (primary.run.exists) return primary.checkUsable();
      await ensureUnused(copy);
      const { sizeBytes } = await readConsistent(copy);
      await primary.mount({
        disk: await diskOptions(files.image, this.#mode),
        sizeBytes,
        checkpoint,
        repairs,
        isSynchronous: await setSynchronous(files.image, writeThrough),
      });
    });
  }

  directory(id: CopyId, volume: string): Promise<string> {
    return this.#use("open a volume of", id, ({ primary }) => primary.directory(volume));
  }

  status(id: CopyId): Promise<MountStatus | undefined> {
    return this.#use("inspect", id, ({ primary }) => primary.status);
  }

  usage(id: CopyId): ReturnType<ReplicatedDisks["usage"]> {
    return this.#use("inspect", id, ({ primary }) => primary.usage());
  }

  syncFileSystem(id: CopyId): Promise<void> {
    return this.#useMount("sync", id, ({ sync }) => sync.runIfChanged());
  }

  grow(id: CopyId): Promise<boolean> {
    return this.#use("grow", id, async ({ files, primary }) => primary.grow((await files.read()).sizeBytes));
  }

  addCheckpoint(id: CopyId, checkpoint: string): Promise<void> {
    return this.#useMount("add a checkpoint to", id, ({ daemon }) => daemon.addCheckpoint(checkpoint));
  }

  dropCheckpointsBefore(id: CopyId, checkpoint: string): Promise<void> {
    return this.#useMount("drop checkpoints of", id, ({ daemon }) =>
      daemon.dropCheckpointsBefore(checkpoint),
    );
  }

  async *differences(id: CopyId, digests: Uint8Array): AsyncIterable<Uint8Array> {
    try {
      await using image = await this.#copy(id).files.open("read");
      yield* readPatches(image, digests);
    } catch (error) {
      throw copyError("compare", id, error);
    }
  }

  mismatches(id: CopyId, digests: Uint8Array): Promise<ReadonlyMap<number, string>> {
    return this.#use("compare", id, async ({ files }) => {
      await using image = await files.open("read");
      return await readMismatches(image, digests);
    });
  }

  filesAt(id: CopyId, offsets: readonly number[]): Promise<readonly string[]> {
    return this.#useMount("find files in", id, (mount) => mount.filesAt(offsets));
  }

  drain(id: CopyId): Promise<void> {
    return this.#useMount("drain", id, ({ links }) => links.drain());
  }

  link(id: CopyId, target: LinkTarget): Promise<void> {
    return this.#useMount("link", id, (mount) => mount.link(target));
  }

  resync(id: CopyId, checkpoint: string): Promise<number> {
    return this.#useMount("resync", id, ({ links }) => links.resync(checkpoint));
  }

  unlink(id: CopyId, only?: "older" | "newer"): Promise<void> {
    return this.#use("unlink", id, ({ primary }) => primary.links.end(only));
  }

  abort(id: CopyId): Promise<void> {
    return this.#use("abort", id, ({ primary, snapshots }) => {
      if (primary.run.exists) snapshots.interrupt("the volume's mount was aborted");
      return primary.abort();
    });
  }

  unmount(id: CopyId): Promise<boolean> {
    return this.#use("unmount", id, async ({ primary, snapshots }) => {
      // A pending `mount` may not have created anything yet.
      if (!primary.run.exists) await this.#locks.run(id, async () => {});
      if (primary.run.exists) snapshots.interrupt("the volume was unmounted");
      return primary.unmount();
    });
  }

  digests(id: CopyId, offset: number, unitBytes?: number): ReturnType<ReplicatedDisks["digests"]> {
    return this.#change("compare", id, async (copy) => {
      if (!copy.secondary.isRunning("server")) await resumeUndoLog(copy);
      await using image = await copy.files.open("read");
      return await readDigests(image, offset, unitBytes);
    });
  }

  patch(id: CopyId, patch: Uint8Array): Promise<void> {
    return this.#change("patch", id, async (copy) => {
      if (isInUse(copy)) throw new Error("the copy is in use");
      copy.snapshots.interrupt("a resync of the copy has begun");
      // A sync after each block would slow the resync down.
      await setSynchronous(copy.files.image, false);
      await using image = await copy.files.open("write");
      await (await resumeUndoLog(copy))?.saveBefore(image, patch);
      await applyPatch(image, patch);
    });
  }

  serve(id: CopyId, { writeThrough, ...listener }: Omit<LinkTarget, "port">): Promise<LinkTarget> {
    return this.#change("serve", id, async (copy) => {
      checkListener(listener);
      await stopServer(copy.secondary);
      await ensureUnused(copy);
      try {
        const undo = await resumeUndoLog(copy);
        await copy.secondary.create();
        await undo?.startForLink();
        const disk = await diskOptions(copy.files.image, this.#mode);
        const isSynchronous = await setSynchronous(copy.files.image, writeThrough === true);
        const port = await startServer(copy.secondary, disk, listener);
        return { ...listener, port, ...(isSynchronous ? { writeThrough: true } : {}) };
      } catch (error) {
        await stopServer(copy.secondary);
        throw error;
      }
    });
  }

  isServing(id: CopyId): Promise<boolean> {
    return this.#use("inspect", id, ({ secondary }) => secondary.isRunning("server"));
  }

  stopServing(id: CopyId): Promise<void> {
    return this.#change("stop serving", id, ({ secondary }) => stopServer(secondary));
  }

  /** No connection outlasts its call. */
  async close(): Promise<void> {
    await Promise.all(this.#copies.values().map(({ snapshots }) => snapshots.close()));
  }

  #copy(id: CopyId): Copy {
    const known = this.#copies.get(id);
    if (known !== undefined) return known;
    const imageInUse = async (): Promise<string | undefined> =>
      (await primary.run.imageOf("daemon")) ?? secondary.imageOf("server");
    const files = new CopyDirectory(this.#root, id, { ...this.#mode, imageInUse });
    const primary = new PrimaryMount(join(files.path, "primary"));
    const secondary = new RunDirectory(join(files.path, "secondary"));
    const snapshots = new ImageSnapshots(files, primary, this.#mode);
    const undo = new UndoLog(files, secondary, this.#mode, this.#overwritten);
    const copy = { files, primary, secondary, snapshots, undo };
    this.#copies.set(id, copy);
    return copy;
  }

  async #use<T>(verb: string, id: CopyId, act: (copy: Copy) => T | Promise<T>): Promise<T> {
    try {
      return await act(this.#copy(id));
    } catch (error) {
      throw copyError(verb, id, error);
    }
  }

  #change<T>(verb: string, id: CopyId, act: (copy: Copy) => Promise<T>): Promise<T> {
    return this.#locks.run(id, () => this.#use(verb, id, act));
  }

  /** Also rejects if the mount fails meanwhile, because a failed write leaves the copies different. */
  #useMount<T>(verb: string, id: CopyId, act: (mount: PrimaryMount) => Promise<T>): Promise<T> {
    return this.#use(verb, id, async ({ primary }) => {
      primary.checkUsable();
      const result = await act(primary);
      primary.checkUsable();
      return result;
    });
  }
}

/**
 * The record says whether the undo log is valid, so the log is emptied before a resync and ended after it.
 * `finishedMs` is undefined if the resync was undone.
 */
async function updateMetadata(
  { files, secondary, undo }: Copy,
  metadata: CopyMetadata,
  finishedMs: number | undefined,
): Promise<void> {
  const wasResyncing = (await files.read()).metadata.state === "inconsistent";
  const isResyncing = metadata.state === "inconsistent";
  if (!wasResyncing) await undo.end(finishedMs);
  await files.update(metadata);
  if (!wasResyncing || isResyncing) return;
  await stopSavingBlocks(secondary);
  await undo.end(finishedMs);
}

/** Returns the undo log if the copy has an earlier state to keep. No server may run. */
async function resumeUndoLog({ files, undo }: Copy): Promise<UndoLog | undefined> {
  if ((await files.read()).beforeResync === undefined) return undefined;
  await undo.rollBackLink().catch((cause: unknown) => {
    throw new Error(
      `the last resync cannot be undone (${errorMessage(cause)}); if the error persists, remove that outdated copy`,
      { cause },
    );
  });
  return undo;
}

/**
 * ext4 does not read its superblock again, so it would not notice that an image in use is overwritten. It may write
 * that block again, so a marker keeps the finding until the mount or the server is removed.
 */
async function superblockFault({ files, primary, secondary }: Copy): Promise<ImageFault | undefined> {
  const run = [primary.run, secondary].find(({ exists }) => exists);
  if (run === undefined || (await files.read()).metadata.state === "inconsistent") return undefined;
  // A mount that is still starting may repair the superblock.
  if (run === primary.run && !primary.isMounted) return undefined;
  await using image = await files.open("read");
  if (!(await hasSuperblock(image.file)) && run.exists) run.write("overwritten");
  if (!run.has("overwritten")) return undefined;
  const detail = `the ext4 superblock of ${files.image} was overwritten`;
  if (run === primary.run) throw new Error(`${detail}, so the file system needs the check of a restart`);
  return { kind: "lost", detail };
}

function isInUse({ primary, secondary }: Copy): boolean {
  return primary.run.exists || secondary.isRunning("server");
}

/** Rejects if the copy is mounted or served. Ends its snapshot, and removes the mounts of a dead agent or server. */
async function ensureUnused(copy: Copy): Promise<void> {
  const { files, primary, secondary } = copy;
  if (isInUse(copy)) throw new Error("the copy is in use");
  copy.snapshots.interrupt("the idle copy was needed for a start, a resync or a removal");
  await primary.run.destroy();
  await stopServer(secondary);
  await removeMountPoint(join(files.path, contentMountName));
}

async function readConsistent({ files }: Copy): Promise<Pick<StoredCopy, "sizeBytes">> {
  const stored = await files.checkedRecord();
  if (stored.metadata.state === "inconsistent") throw new Error("a resync of the copy has not finished");
  return stored;
}

function errorClassOf(cause: unknown): typeof VolumeError {
  if (cause instanceof InterruptedError) return SnapshotInterruptedError;
  return cause instanceof CheckError ? DamagedFileSystemError : VolumeError;
}

function copyError(verb: string, id: CopyId, cause: unknown): VolumeError {
  if (cause instanceof UnfinishedRestoreError) return cause;
  const detail = errorMessage(cause);
  return new (errorClassOf(cause))(
    `cannot ${verb} copy ${id}: ${detail}`,
    { code: "failed", volume: id, detail },
    { cause },
  );
}
