/**
 * Replicated disks on qemu-storage-daemon. No code of Muster is in the path of a write, and all state is in
 * files, so a new agent has nothing to recover. See docs/internals/replicated-disks.md.
 */
import { existsSync, mkdirSync, realpathSync } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { KeyedLock } from "../../../linux/keyed-lock.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { CopyMetadata } from "../../../model/storage/replication.ts";
import type {
  CopyId,
  LinkTarget,
  MountStatus,
  ReplicatedDisks,
  StoredCopy,
  VolumeDirectories,
} from "../../../ports/replicated-disks.ts";
import { VolumeError } from "../../../ports/volume-store.ts";
import { applyPatch, readDigests, readPatches } from "./image/comparison.ts";
import { CopyDirectory, partialPrefix } from "./image/copy-directory.ts";
import { type CacheMode, diskOptions, openImage, spanOf } from "./image/image-file.ts";
import { contentMountName } from "./image/volume-content.ts";
import { checkListener, startServer, stopServer } from "./nbd-server.ts";
import { PrimaryMount } from "./primary/primary-mount.ts";
import { capacityAt } from "./requirements.ts";
import { RunDirectory } from "./run-directory.ts";
import { detachMount, removeMountPoint } from "./tools.ts";

export interface QemuDisksOptions extends CacheMode {
  /** Has one directory for each copy. */
  readonly root: string;
}

interface Copy {
  readonly files: CopyDirectory;
  readonly primary: PrimaryMount;
  readonly secondary: RunDirectory;
}

export class QemuDisks implements ReplicatedDisks {
  readonly #root: string;
  readonly #mode: CacheMode;
  readonly #copies = new Map<CopyId, Copy>();
  /** Orders the changes of a copy's files and role. Never held while waiting for a link. */
  readonly #locks = new KeyedLock();

  constructor({ root, ...mode }: QemuDisksOptions) {
    mkdirSync(root, { recursive: true, mode: 0o700 });
    this.#root = realpathSync(root);
    this.#mode = mode;
  }

  capacity(): ReturnType<ReplicatedDisks["capacity"]> {
    return capacityAt(this.#root);
  }

  /** Rejects if a record is unreadable, because the caller could replace a missing copy with an empty one. */
  async list(prefix = ""): Promise<readonly StoredCopy[]> {
    const entries = await readdir(this.#root, { withFileTypes: true }).catch((error: unknown) => {
      throw copyError("list", "directories", error);
    });
    const copies: StoredCopy[] = [];
    for (const { name } of entries.filter((entry) => !entry.isFile() && entry.name !== "lost+found")) {
      if (name.startsWith(partialPrefix)) {
        const id = name.slice(partialPrefix.length);
        if (!this.#locks.isHeld(id))
          await this.#change("clean up", id, ({ files }) => files.removePartial()).catch(() => undefined);
        continue;
      }
      if (!name.startsWith(prefix)) continue;
      try {
        copies.push(await new CopyDirectory(this.#root, name).read());
      } catch (error) {
        if ((await readdir(this.#root)).includes(name)) throw copyError("read", name, error);
      }
    }
    return copies;
  }

  create(id: CopyId, metadata: CopyMetadata, sizeBytes: number, content?: VolumeDirectories): Promise<void> {
    return this.#change("create", id, async ({ files }) => {
      if (existsSync(files.path)) throw new Error("the copy already exists");
      await files.create({ metadata, sizeBytes }, content);
    });
  }

  writeMetadata(id: CopyId, metadata: CopyMetadata): Promise<void> {
    return this.#change("write the metadata of", id, ({ files }) => files.update({ metadata }));
  }

  reserve(id: CopyId, sizeBytes: number): Promise<void> {
    return this.#change("reserve space for", id, ({ files }) => files.reserve(sizeBytes));
  }

  extract(id: CopyId, into: VolumeDirectories): Promise<void> {
    return this.#change("extract", id, async (copy) => {
      await ensureUnused(copy);
      await readConsistent(copy);
      await copy.files.extract(into);
    });
  }

  setAside(id: CopyId, atMs: number): Promise<void> {
    return this.#change("set aside", id, async (copy) => {
      await ensureUnused(copy);
      await copy.files.setAside(atMs);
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

  mount(id: CopyId, checkpoint: string): Promise<void> {
    return this.#change("mount", id, async (copy) => {
      const { files, primary } = copy;
      // A half-done mount is not started again: the new checkpoint would lack the first attempt's writes.
      if (primary.run.exists) return primary.checkUsable();
      await ensureUnused(copy);
      const { sizeBytes } = await readConsistent(copy);
      if ((await stat(files.image)).size < spanOf(sizeBytes)) throw new Error(`${files.image} is truncated`);
      await primary.mount({ disk: await diskOptions(files.image, this.#mode), sizeBytes, checkpoint });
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
      await using file = await openImage(this.#copy(id).files.image, this.#mode);
      yield* readPatches(file, digests);
    } catch (error) {
      throw copyError("compare", id, error);
    }
  }

  link(id: CopyId, target: LinkTarget): Promise<void> {
    return this.#useMount("link", id, ({ link }) => link.connect(target));
  }

  resync(id: CopyId, checkpoint: string): Promise<number> {
    return this.#useMount("resync", id, ({ link }) => link.resync(checkpoint));
  }

  unlink(id: CopyId): Promise<void> {
    return this.#use("unlink", id, ({ primary }) => primary.link.end());
  }

  abort(id: CopyId): Promise<void> {
    return this.#use("abort", id, ({ primary }) => primary.abort());
  }

  unmount(id: CopyId): Promise<boolean> {
    return this.#use("unmount", id, async ({ primary }) => {
      // A pending `mount` may not have created anything yet.
      if (!primary.run.exists) await this.#locks.run(id, async () => {});
      return primary.unmount();
    });
  }

  digests(id: CopyId, offset: number): ReturnType<ReplicatedDisks["digests"]> {
    return this.#change("compare", id, async ({ files }) => {
      await using file = await openImage(files.image, this.#mode);
      return await readDigests(file, offset);
    });
  }

  patch(id: CopyId, patch: Uint8Array): Promise<void> {
    return this.#change("patch", id, async ({ files, primary }) => {
      if (primary.run.exists) throw new Error("the copy is in use");
      await using file = await openImage(files.image, this.#mode);
      await applyPatch(file, patch);
    });
  }

  serve(id: CopyId, listener: Omit<LinkTarget, "port">): Promise<LinkTarget> {
    return this.#change("serve", id, async (copy) => {
      checkListener(listener);
      await stopServer(copy.secondary);
      await ensureUnused(copy);
      try {
        const disk = await diskOptions(copy.files.image, this.#mode);
        return { ...listener, port: await startServer(copy.secondary, disk, listener) };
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
  async close(): Promise<void> {}

  #copy(id: CopyId): Copy {
    const known = this.#copies.get(id);
    if (known !== undefined) return known;
    const files = new CopyDirectory(this.#root, id);
    const primary = new PrimaryMount(join(files.path, "primary"));
    const copy = { files, primary, secondary: new RunDirectory(join(files.path, "secondary")) };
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

/** Rejects if the copy is mounted or served. Removes the mounts that a dead agent or server has left. */
async function ensureUnused({ files, primary, secondary }: Copy): Promise<void> {
  if (primary.run.exists || secondary.isRunning("server")) throw new Error("the copy is in use");
  for (const path of [primary.run.path, secondary.path]) await detachMount(path);
  await removeMountPoint(join(files.path, contentMountName));
}

async function readConsistent({ files }: Copy): Promise<StoredCopy> {
  const stored = await files.read();
  if (stored.metadata.state === "inconsistent") throw new Error("a resync of the copy has not finished");
  return stored;
}

function copyError(verb: string, id: CopyId, cause: unknown): VolumeError {
  const detail = errorMessage(cause);
  return new VolumeError(
    `cannot ${verb} copy ${id}: ${detail}`,
    { code: "failed", volume: id, detail },
    { cause },
  );
}
