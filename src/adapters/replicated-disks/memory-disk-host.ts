/**
 * The copies, mounts and servers of a simulated machine, and their faults. This state outlives the agent: each
 * agent run opens a new `MemoryDisks` on it.
 */
import {
  blockBytes,
  type CopyId,
  type OverwrittenBlocks,
  type StoredCopy,
} from "../../ports/replicated-disks.ts";
import type { MemoryImage } from "./memory-image.ts";
import type { LinkEnd, MemoryLinkNetwork, MemoryServer } from "./memory-link.ts";
import type { MemoryMount } from "./memory-mount.ts";

export interface MemoryCopy extends StoredCopy {
  readonly image: MemoryImage;
}

export const capacityBytesDefault = 2 ** 40;

export class MemoryDiskHost implements LinkEnd {
  readonly network: MemoryLinkNetwork;
  readonly name: string;
  readonly copies = new Map<CopyId, MemoryCopy>();
  readonly mounts = new Map<CopyId, MemoryMount>();
  readonly servers = new Map<CopyId, MemoryServer>();
  /** The mounts and servers whose image a check has found without a superblock. */
  readonly overwritten = new WeakSet<MemoryMount | MemoryServer>();
  isPowered = true;
  isPaused = false;
  isDiskHung = false;
  /** Mounts fail although the image is intact, as without a free loop device. */
  failsMounts = false;
  flushMs = 0;
  /** How long a snapshot takes to copy its files. */
  snapshotMs = 500;
  /** Set by `failDisk`. Clear it to repair the disk. */
  isDiskFailing = false;
  capacityBytes = capacityBytesDefault;
  /** The program or device that the machine lacks to keep copies. */
  missing: string | undefined;
  canGrowMounted = true;
  canWriteThrough = true;

  constructor(network: MemoryLinkNetwork, name: string) {
    this.network = network;
    this.name = name;
  }

  get freeBytes(): number {
    const usedBytes = [...this.copies.values()].reduce((sum, copy) => sum + copy.sizeBytes, 0);
    return Math.max(0, this.capacityBytes - usedBytes);
  }

  /** Oldest first. `freeBytes` includes their space. */
  get overwrittenBlocks(): readonly OverwrittenBlocks[] {
    return [...this.copies.values()]
      .flatMap(({ id, image }) =>
        [...image.keptLogs].map(([atMs, { size }]) => ({ copy: id, atMs, bytes: size * blockBytes })),
      )
      .toSorted((a, b) => a.atMs - b.atMs);
  }

  removeOverwritten({ copy, atMs }: OverwrittenBlocks): void {
    this.copies.get(copy)?.image.keptLogs.delete(atMs);
  }

  /** Removes the oldest overwritten blocks, as far as a copy needs their space. */
  makeRoom(neededBytes: number): void {
    let leftBytes = this.freeBytes - neededBytes;
    for (const blocks of this.overwrittenBlocks.toReversed())
      if ((leftBytes -= blocks.bytes) < 0) this.removeOverwritten(blocks);
  }

  /** True while the disk or a daemon has a fault. */
  get isSick(): boolean {
    if (this.isDiskHung || this.isDiskFailing || this.failsMounts || this.flushMs > 0) return true;
    return this.freeBytes === 0 || this.mounts.values().some(({ isBlocked }) => isBlocked);
  }

  /** Returns the mount and the volume of a path from `directory`. */
  volumeAt(path: string): { readonly mount: MemoryMount; readonly volume: string } | undefined {
    const mount = [...this.mounts.values()].find((one) => path.startsWith(`${one.path}/`));
    return mount && { mount, volume: path.slice(mount.path.length + 1) };
  }

  /** Ends all mounts and servers, and loses a subset of the unflushed writes. Set `isPowered` to boot. */
  losePower(): void {
    this.isPowered = false;
    this.isPaused = false;
    for (const mount of this.mounts.values()) {
      for (const link of mount.links) link.reset();
      mount.fail("other", "the machine lost power");
    }
    for (const server of this.servers.values()) server.state = "vanished";
    this.mounts.clear();
    this.servers.clear();
    for (const { image } of this.copies.values()) image.crash(this.network.rng);
  }

  /** Makes all I/O fail, and loses a subset of the unflushed writes. */
  failDisk(): void {
    this.isDiskFailing = true;
    for (const mount of this.mounts.values()) mount.fail("disk", "Input/output error");
    for (const server of this.servers.values()) if (server.state === "serving") server.state = "failing";
    for (const { image } of this.copies.values()) image.crash(this.network.rng);
  }

  /** Kills the daemons of all mounts and servers. */
  killDaemons(): void {
    for (const mount of this.mounts.values()) mount.fail("other", "the storage daemon has exited");
    for (const id of this.servers.keys()) this.endServer(id);
  }

  endServer(id: CopyId): void {
    const server = this.servers.get(id);
    if (server !== undefined) server.state = "exited";
    this.servers.delete(id);
  }
}
