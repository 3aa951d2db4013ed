/**
 * Fake replicated disks, for one agent run. A method takes time before and after its effect, so a fault can
 * occur on either side of it. The fake does not protect a copy from a caller that breaks the protocol.
 */
import { shuffled } from "../../core/rng.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { CopyMetadata, ImageFault } from "../../model/storage/replication.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import {
  blockBytes,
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
  type VolumeUsage,
} from "../../ports/replicated-disks.ts";
import type { MemoryCopy, MemoryDiskHost } from "./memory-disk-host.ts";
import { diskError, fileSystemErrors, MemoryImage, superblock } from "./memory-image.ts";
import { MemoryLink, type MemoryServer } from "./memory-link.ts";
import { MemoryMount } from "./memory-mount.ts";
import { directoryOf, entriesOf } from "../../model/storage/testing/memory-directory.ts";

export interface MemoryDisksPorts {
  readonly host: MemoryDiskHost;
  /** The agent's clock, whose timers stop with the agent. */
  readonly clock: Clock;
  /** Returns the mutable files of a plain directory, or undefined if it does not exist. */
  readonly filesAt: (path: string) => Map<string, string> | undefined;
  /** Creates a directory of a snapshot. */
  readonly putFiles: (path: string, files: Map<string, string>) => void;
}

type Block = readonly [name: string, content: string];

/** The number of `digests` calls that cover an image. */
const ranges = 3;
const connectTimeoutMs = 2_000;

export class MemoryDisks implements ReplicatedDisks {
  readonly #host: MemoryDiskHost;
  readonly #ports: MemoryDisksPorts;
  readonly #snapshots = new Set<CopyId>();

  constructor(ports: MemoryDisksPorts) {
    this.#host = ports.host;
    this.#ports = ports;
  }

  async capacity(): Promise<{ readonly freeBytes: number } | { readonly missing: string }> {
    const host = this.#host;
    return this.#query(() =>
      host.missing === undefined ? { freeBytes: host.freeBytes } : { missing: host.missing },
    );
  }

  async list(prefix = ""): Promise<readonly StoredCopy[]> {
    return this.#query(() =>
      [...this.#host.copies.values()]
        .filter(({ id }) => id.startsWith(prefix))
        .map(({ image: _image, ...stored }) => stored),
    );
  }

  async check(id: CopyId): Promise<ImageFault | undefined> {
    return this.#slowly(() =>
      this.#host.copies.has(id) ? (this.#faultOf(id) ?? this.#superblockFault(id)) : undefined,
    );
  }

  async probe(id: CopyId): Promise<void> {
    await pause(this.#ports.clock, this.#host.flushMs);
    await this.#slowly(async () => {
      this.#checkDisk(id);
      await this.#host.mounts.get(id)?.untilResumed();
    });
  }

  async acceptImage(id: CopyId): Promise<void> {
    return this.#slowly(() => {
      const { beforeResync, ...copy } = this.#copy(id);
      if (this.#faultOf(id) === undefined) return;
      if (copy.image.file === "deleted") throw diskError(id, "the image is missing");
      Object.assign(copy.image, { file: "present", resyncLog: undefined, revision: copy.revision });
      this.#host.copies.set(id, { ...copy, metadata: beforeResync ?? copy.metadata });
    });
  }

  async create(
    id: CopyId,
    metadata: CopyMetadata,
    sizeBytes: number,
    content?: VolumeDirectories,
  ): Promise<void> {
    return this.#slowly(() => {
      if (this.#host.copies.has(id)) throw diskError(id, "the copy already exists");
      this.#checkDisk(id, sizeBytes);
      const image = new MemoryImage();
      if (content !== undefined) image.write(superblock, "new");
      for (const [volume, path] of content ?? [])
        for (const [name, text] of entriesOf(this.#filesAt(id, path))) image.write(`${volume}/${name}`, text);
      image.flush();
      this.#host.copies.set(id, { id, metadata, sizeBytes, image, revision: ++image.revision });
    });
  }

  async writeMetadata(id: CopyId, metadata: CopyMetadata): Promise<void> {
    await this.#slowly(() => {
      this.#intactCopy(id).image.flush();
      // Linux reports a writeback error to a newly opened file only if no other fsync has reported it.
      if (this.#host.servers.get(id)?.state === "failing") throw diskError(id, "Input/output error");
    });
    await this.#slowly(() => this.#store(id, metadata));
  }

  async undoResync(id: CopyId): Promise<void> {
    return this.#slowly(() => {
      const { beforeResync } = this.#intactCopy(id);
      if (beforeResync === undefined) return;
      this.#unusedCopy(id).image.rollBack();
      this.#store(id, beforeResync);
    });
  }

  async reserve(id: CopyId, sizeBytes: number): Promise<void> {
    return this.#slowly(() => {
      const copy = this.#copy(id);
      if (sizeBytes <= copy.sizeBytes) return;
      this.#checkDisk(id, sizeBytes - copy.sizeBytes);
      this.#host.copies.set(id, { ...copy, sizeBytes });
    });
  }

  async extract(id: CopyId, into: VolumeDirectories): Promise<void> {
    for (const [volume, path] of into) {
      const { image } = await this.#slowly(() => this.#intactCopy(this.#unusedCopy(id).id));
      refuseUnfinishedRestore(image);
      const files = this.#filesAt(id, path);
      const source = image.filesOf(volume);
      directoryOf([], files);
      for (const [name, text] of source) await this.#slowly(() => files.set(name, text));
      directoryOf(entriesOf(source), files);
    }
  }

  async dataBytes(id: CopyId): Promise<number> {
    return this.#slowly(() => [...this.#copy(id).image.blocks.values()].join("").length);
  }

  async snapshot(id: CopyId, into: VolumeDirectories, control: SnapshotControl): Promise<void> {
    if (this.#snapshots.has(id)) throw diskError(id, "another snapshot of the copy is in progress");
    this.#snapshots.add(id);
    await this.#snapshot(id, into, control).finally(() => this.#snapshots.delete(id));
  }

  async #snapshot(id: CopyId, into: VolumeDirectories, control: SnapshotControl): Promise<void> {
    const { mounts, copies } = this.#host;
    const { image, metadata, revision } = await this.#slowly(() => this.#intactCopy(id));
    if (metadata.state === "inconsistent") throw diskError(id, "a resync of the copy has not finished");
    const mount = mounts.get(id);
    const checkSource = (): void => {
      if (control.signal.aborted) throw diskError(id, "the snapshot was cancelled");
      const isIdle = !this.#isInUse(id) && copies.get(id)?.revision === revision;
      if (mount === undefined ? isIdle : mount.failure === undefined) return;
      const { message, info } = diskError(id, mount?.failure?.detail ?? "the copy is in use");
      throw new SnapshotInterruptedError(message, info);
    };
    await mount?.flush();
    checkSource();
    checkFileSystem(id, image, false);
    refuseUnfinishedRestore(image);
    const volumes = [...into].map(([volume, path]) => [path, image.filesOf(volume)] as const);
    control.captured();
    await pause(this.#ports.clock, this.#host.snapshotMs, control.signal);
    await this.#slowly(checkSource);
    for (const [path, files] of volumes) this.#ports.putFiles(path, files);
    control.progress(volumes.flatMap(([, files]) => [...files.values()]).join("").length);
  }

  async setAside(id: CopyId, atMs: number, { expires } = { expires: false }): Promise<void> {
    return this.#slowly(() => {
      const { copies } = this.#host;
      if (!copies.has(id)) return;
      const old = { ...this.#unusedCopy(id), id: `${id}.old-${atMs}`, setAsideMs: atMs };
      if (old.image.file === "present") copies.set(old.id, expires ? { ...old, expires } : old);
      copies.delete(id);
    });
  }

  async remove(id: CopyId): Promise<void> {
    const { copies } = this.#host;
    await this.#slowly(() => copies.has(id) && copies.delete(this.#unusedCopy(id).id));
  }

  async listOverwritten(): Promise<readonly OverwrittenBlocks[]> {
    return this.#host.overwrittenBlocks;
  }

  async removeOverwritten(blocks: OverwrittenBlocks): Promise<void> {
    return this.#slowly(() => this.#host.removeOverwritten(blocks));
  }

  async mount(
    id: CopyId,
    checkpoint: string,
    { repairs = false, writeThrough = false }: MountMode = {},
  ): Promise<void> {
    const host = this.#host;
    const mount = await this.#slowly(() => {
      if (host.mounts.has(id)) return undefined;
      const { image, sizeBytes } = this.#intactCopy(id);
      if (host.failsMounts) throw diskError(id, "no loop device is free");
      checkFileSystem(id, image, repairs);
      const started = new MemoryMount(host.network, host, id, image);
      started.sizeBytes = sizeBytes;
      started.isSynchronous = writeThrough && host.canWriteThrough;
      started.isWriteThrough = started.isSynchronous;
      started.checkpoints.set(checkpoint, new Set());
      host.mounts.set(id, started);
      return started;
    });
    if (repairs) await mount?.write(fileSystemErrors, "");
    await mount?.writeSuperblock();
    await this.#slowly(() => this.#mounted(id));
  }

  async directory(id: CopyId, volume: string): Promise<string> {
    return this.#slowly(() => {
      const mount = this.#mounted(id);
      mount.isUnused = false;
      return `${mount.path}/${volume}`;
    });
  }

  async status(id: CopyId): Promise<MountStatus | undefined> {
    return this.#query(() => this.#host.mounts.get(id)?.status);
  }

  async usage(id: CopyId): Promise<VolumeUsage | undefined> {
    return this.#query(() => {
      const mount = this.#host.mounts.get(id);
      return (
        mount && {
          sizeBytes: mount.sizeBytes,
          usedBytes: [...mount.image.blocks.values()].join("").length,
          freeInodes: mount.freeInodes,
        }
      );
    });
  }

  async syncFileSystem(id: CopyId): Promise<void> {
    const mount = this.#mounted(id);
    if (mount.image.hasUnflushed && !(await mount.flush())) throw diskError(id, "the sync failed");
  }

  async grow(id: CopyId): Promise<boolean> {
    return this.#slowly(async () => {
      const mount = this.#mounted(id);
      if (mount.sizeBytes >= this.#copy(id).sizeBytes) return true;
      if (!this.#host.canGrowMounted) return false;
      await mount.writeSuperblock();
      this.#mounted(id).sizeBytes = this.#copy(id).sizeBytes;
      return true;
    });
  }

  async addCheckpoint(id: CopyId, checkpoint: string): Promise<void> {
    return this.#slowly(() => {
      const { checkpoints } = this.#mounted(id);
      if (!checkpoints.has(checkpoint)) checkpoints.set(checkpoint, new Set());
    });
  }

  async dropCheckpointsBefore(id: CopyId, checkpoint: string): Promise<void> {
    return this.#slowly(() => {
      const { checkpoints } = this.#mounted(id);
      const names = [...checkpoints.keys()];
      for (const name of names.slice(0, Math.max(0, names.indexOf(checkpoint)))) checkpoints.delete(name);
    });
  }

  async *differences(id: CopyId, digests: Uint8Array): AsyncIterable<Uint8Array> {
    const [range, blocks] = decode(digests) as [number, Block[]];
    const theirs = new Map(blocks);
    const { image } = await this.#slowly(() => this.#copy(id));
    const names = new Set([...blocksIn(image, range), ...blocks].map(([name]) => name));
    for (const name of shuffled([...names], this.#host.network.rng)) {
      const content = this.#copy(id).image.read(name);
      if (content === (theirs.get(name) ?? "")) continue;
      await this.#delay();
      yield encode([name, content]);
    }
  }

  async mismatches(id: CopyId, digests: Uint8Array): Promise<ReadonlyMap<number, string>> {
    const theirs = new Map((decode(digests) as [number, Block[]])[1]);
    const found = new Map<number, string>();
    for await (const patch of this.differences(id, digests)) {
      const [name, content] = decode(patch) as Block;
      found.set(offsetOf(name), JSON.stringify([content, theirs.get(name)]));
    }
    return found;
  }

  async filesAt(id: CopyId, offsets: readonly number[]): Promise<readonly string[]> {
    return this.#slowly(() =>
      [...this.#mounted(id).image.blocks.keys()].filter(
        (name) => name.includes("/") && offsets.includes(offsetOf(name)),
      ),
    );
  }

  async drain(id: CopyId): Promise<void> {
    await this.#slowly(() => Promise.all(this.#mounted(id).links.map((link) => link.send(() => {}))));
  }

  async link(id: CopyId, { address, port, key, writeThrough }: LinkTarget): Promise<void> {
    const host = this.#host;
    const { network } = host;
    return this.#slowly(async () => {
      const mount = this.#mounted(id);
      if (mount.links.length === 2 || mount.link?.isBroken === true)
        throw diskError(id, "the mount has two links, or a broken one");
      if (writeThrough !== true) mount.isWriteThrough = false;
      const server = network.servers.find(({ target }) => target.address === address && target.port === port);
      if (server !== undefined && !(network.passes(host, server.host) && network.passes(server.host, host))) {
        await pause(this.#ports.clock, connectTimeoutMs);
        throw diskError(id, "the connection timed out");
      }
      if (server?.state !== "serving" || server.target.key !== key)
        throw diskError(id, "the connection was refused");
      mount.links = [...mount.links, new MemoryLink(network, host, server)];
    });
  }

  async resync(id: CopyId, checkpoint: string): Promise<number> {
    return this.#slowly(() => this.#mounted(id).resync(checkpoint));
  }

  async unlink(id: CopyId, only?: "older" | "newer"): Promise<void> {
    return this.#slowly(() => this.#host.mounts.get(id)?.unlink(only));
  }

  async abort(id: CopyId): Promise<void> {
    await this.#delay();
    this.#host.mounts.get(id)?.fail("other", "the mount was aborted");
    // A killed daemon exits only when the disk has completed its requests.
    await this.#slowly(() => {});
  }

  async unmount(id: CopyId): Promise<boolean> {
    const { mounts } = this.#host;
    await this.#delay();
    const mount = mounts.get(id);
    if (mount === undefined) return false;
    const isClean =
      (await mount.writeSuperblock()) && (await mount.flushDevice()) && mount.link !== undefined;
    mount.fail("other", "the file system is not mounted");
    await this.#slowly(() => mounts.get(id) === mount && mounts.delete(id));
    return isClean;
  }

  async digests(
    id: CopyId,
    offset: number,
  ): Promise<{ readonly digests: Uint8Array; readonly next?: number }> {
    return this.#slowly(() => ({
      digests: encode([offset, blocksIn(this.#copy(id).image, offset)]),
      ...(offset + 1 < ranges ? { next: offset + 1 } : {}),
    }));
  }

  async patch(id: CopyId, patch: Uint8Array): Promise<void> {
    return this.#slowly(() => this.#resyncTarget(id).patch(...(decode(patch) as Block)));
  }

  async serve(id: CopyId, { writeThrough, ...listener }: Omit<LinkTarget, "port">): Promise<LinkTarget> {
    const host = this.#host;
    await this.#delay();
    host.endServer(id);
    return this.#slowly(() => {
      const confirmed = host.canWriteThrough ? omitUndefined({ writeThrough }) : {};
      const target = { ...listener, ...confirmed, port: 10_809 + host.network.servers.length };
      const server: MemoryServer = { host, target, image: this.#resyncTarget(id), state: "serving" };
      host.servers.set(id, server);
      host.network.servers.push(server);
      return target;
    });
  }

  async isServing(id: CopyId): Promise<boolean> {
    return this.#query(() => (this.#host.servers.get(id)?.state ?? "exited") !== "exited");
  }

  async stopServing(id: CopyId): Promise<void> {
    return this.#slowly(() => this.#host.endServer(id));
  }

  async close(): Promise<void> {}

  /** Waits a few milliseconds, and sometimes much longer, so that concurrent calls overtake each other. */
  #delay(): Promise<void> {
    const { rng } = this.#host.network;
    return pause(this.#ports.clock, rng.next() * (rng.int(30) === 0 ? 150 : 8));
  }

  async #slowly<T>(act: () => T | Promise<T>): Promise<T> {
    await this.#delay();
    while (this.#host.isDiskHung) await pause(this.#ports.clock, 200);
    try {
      return await act();
    } finally {
      await this.#delay();
    }
  }

  /** Returns a result that may be stale. Takes no time on a machine without copies. */
  async #query<T>(read: () => T): Promise<T> {
    const result = read();
    if (this.#host.copies.size > 0) await this.#delay();
    return result;
  }

  #checkDisk(id: CopyId, neededBytes = 0): void {
    if (this.#host.isDiskFailing) throw diskError(id, "Input/output error");
    if (neededBytes > 0 && neededBytes > this.#host.freeBytes) throw diskError(id, "No space left on device");
    if (neededBytes > 0) this.#host.makeRoom(neededBytes);
  }

  #copy(id: CopyId): MemoryCopy {
    this.#checkDisk(id);
    const copy = this.#host.copies.get(id);
    if (copy === undefined) throw diskError(id, "the copy does not exist");
    return copy;
  }

  #faultOf(id: CopyId): ImageFault | undefined {
    const { image, revision = 0 } = this.#copy(id);
    if (image.file === "truncated") return { kind: "lost", detail: "the image is truncated" };
    if (image.revision < revision) return { kind: "replaced", detail: "the image was replaced" };
    if (image.file === "present") return undefined;
    return { kind: this.#isInUse(id) ? "unlinked" : "lost", detail: "the image was deleted" };
  }

  #superblockFault(id: CopyId): ImageFault | undefined {
    const { image, metadata } = this.#copy(id);
    const { mounts, servers, overwritten } = this.#host;
    const user = mounts.get(id) ?? servers.get(id);
    if (user === undefined || metadata.state === "inconsistent") return undefined;
    if (image.read(superblock) === "") overwritten.add(user);
    if (!overwritten.has(user)) return undefined;
    const detail = "the superblock was overwritten";
    if (mounts.has(id)) throw diskError(id, detail);
    return { kind: "lost", detail };
  }

  #intactCopy(id: CopyId): MemoryCopy {
    const fault = this.#faultOf(id);
    if (fault !== undefined && fault.kind !== "unlinked") throw diskError(id, fault.detail);
    return this.#copy(id);
  }

  #store(id: CopyId, metadata: CopyMetadata): void {
    const { beforeResync: earlier, ...copy } = this.#intactCopy(id);
    const { image } = copy;
    const last = copy.metadata.state === "inconsistent" ? earlier : copy.metadata;
    const beforeResync = metadata.state === "inconsistent" ? last : undefined;
    if (beforeResync === undefined) image.endResync(metadata.writtenMs);
    else image.resyncLog ??= new Map();
    this.#host.copies.set(id, {
      ...copy,
      metadata,
      revision: ++image.revision,
      ...omitUndefined({ beforeResync }),
    });
  }

  #resyncTarget(id: CopyId): MemoryImage {
    const { image } = this.#unusedCopy(id);
    if (image.resyncLog !== undefined && this.#host.freeBytes <= 0)
      throw diskError(id, "the disk has too little free space to keep the copy's earlier state");
    return image;
  }

  #isInUse(id: CopyId): boolean {
    return this.#host.mounts.has(id) || (this.#host.servers.get(id)?.state ?? "exited") !== "exited";
  }

  #unusedCopy(id: CopyId): MemoryCopy {
    if (this.#isInUse(id)) throw diskError(id, "the copy is in use");
    return this.#copy(id);
  }

  #mounted(id: CopyId): MemoryMount {
    const mount = this.#host.mounts.get(id);
    if (mount === undefined) throw diskError(id, "the copy is not mounted");
    if (mount.failure !== undefined) throw diskError(id, mount.failure.detail);
    return mount;
  }

  #filesAt(id: CopyId, path: string): Map<string, string> {
    const files = this.#ports.filesAt(path);
    if (files === undefined) throw diskError(id, `the directory ${path} does not exist`);
    return files;
  }
}

function checkFileSystem(id: CopyId, image: MemoryImage, repairs: boolean): void {
  if (image.read(superblock) === "" || (image.read(fileSystemErrors) !== "" && !repairs)) {
    const { message, info } = diskError(id, "e2fsck found errors");
    throw new DamagedFileSystemError(message, info);
  }
}

function blocksIn(image: MemoryImage, range: number): Block[] {
  return [...image.blocks].filter(([name]) => name.charCodeAt(name.length - 1) % ranges === range);
}

/** Gives each block a place in the first 16 MiB. */
function offsetOf(name: string): number {
  return (Bun.hash.crc32(name) % 256) * blockBytes;
}

function encode(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

function decode(bytes: Uint8Array): unknown {
  return JSON.parse(new TextDecoder().decode(bytes));
}

function refuseUnfinishedRestore(image: MemoryImage): void {
  if (
    image
      .filesOf(".snapshots")
      .keys()
      .some((name) => name.endsWith("/restore.json"))
  )
    throw new UnfinishedRestoreError();
}
