/**
 * A mounted copy: ext4 on the block device of a storage daemon. Only child processes touch the file system.
 *
 * The marker `running` exists while the daemon and nbdfuse should run. `mounted` exists while the file system
 * is ready for use, and has the error count of ext4 at the start. Until the first use, that marker has the name
 * `unused`. `size` has the file system's size.
 *
 * `no-barriers` exists while the file system may omit flushes.
 */
import { renameSync } from "node:fs";
import { dirname } from "node:path";
import { KeyedMutex } from "../../../../model/keyed-mutex.ts";
import type { LinkTarget, MountStatus, PrimaryDisks } from "../../../../ports/replicated-disks.ts";
import {
  canGrowMounted,
  checkBeforeMount,
  filesAtOffsets,
  growFileSystem,
  growUnmounted,
  isSmallerThan,
} from "../image/ext4.ts";
import { spanOf } from "../image/image-file.ts";
import { childPath } from "../image/volume-content.ts";
import { RunDirectory } from "../run-directory.ts";
import { isMountPoint, removeMountPoint, runTool, waitForRelease } from "../tools.ts";
import { BlockDevice } from "./block-device.ts";
import { FileSystemSync } from "./file-system-sync.ts";
import { Links } from "./links.ts";
import { StorageDaemon } from "./storage-daemon.ts";

const usageTimeoutMs = 5_000;
/** An adopted mount can have `mounted-write-through`, which means the same as `mounted`. */
const readyMarkers = ["mounted", "mounted-write-through", "unused"];

export interface MountRequest {
  /** The options of the image's block node. */
  readonly disk: string;
  readonly sizeBytes: number;
  readonly checkpoint: string;
  readonly repairs: boolean;
  /** Each completed write to the image is durable. */
  readonly isSynchronous: boolean;
}

export class PrimaryMount {
  readonly run: RunDirectory;
  readonly daemon: StorageDaemon;
  readonly links: Links;
  readonly sync: FileSystemSync;
  readonly #device: BlockDevice;
  readonly #root: string;
  readonly #locks = new KeyedMutex();
  #usage: ReturnType<PrimaryDisks["usage"]> | undefined;

  constructor(path: string) {
    this.run = new RunDirectory(path);
    this.daemon = new StorageDaemon(this.run);
    this.links = new Links(this.run, this.daemon);
    this.#device = new BlockDevice(this.run);
    this.#root = this.run.at("volumes");
    this.sync = new FileSystemSync(this.#device, this.#root);
  }

  get status(): MountStatus | undefined {
    if (!this.run.exists) return undefined;
    const failure = this.#ioFailure() ?? (this.#locks.isHeld("mount") ? undefined : this.#mountFailure());
    const links = this.links.status;
    return {
      path: this.#root,
      ...links,
      link: failure !== undefined && links.link === "connected" ? "broken" : links.link,
      ...(this.run.has("unused") ? { isUnused: true } : {}),
      ...(this.run.has("no-barriers") ? { isWriteThrough: true } : {}),
      ...this.#device.requests,
      checkpoints: this.daemon.checkpoints,
      ...(failure === undefined ? {} : { failure }),
    };
  }

  get isMounted(): boolean {
    return this.#errorsAtMount !== undefined;
  }

  checkUsable(): void {
    if (!this.run.exists) throw new Error("the copy is not mounted");
    const failure = this.#ioFailure() ?? this.#mountFailure();
    if (failure !== undefined) throw new Error(failure.detail);
  }

  /** A failed mount stays until `unmount` if the disk is at fault, so that `status` reports the source. */
  mount(request: MountRequest): Promise<void> {
    return this.#locks.run("mount", async () => {
      try {
        await this.#start(request);
        this.checkUsable();
      } catch (error) {
        // e2fsck reports a failed request as damage.
        const failure = this.#ioFailure();
        await (this.daemon.diskError() === undefined ? this.#tearDown() : this.abort());
        throw failure === undefined ? error : new Error(failure.detail, { cause: error });
      }
    });
  }

  /** W1. The image stays synchronous, because a journal commit without a flush may still be under way. */
  async link(target: LinkTarget): Promise<void> {
    if (this.run.has("no-barriers") && target.writeThrough !== true) {
      await runTool("mount", "-o", "remount,barrier=1", this.#root);
      this.checkUsable();
      this.run.delete("no-barriers");
    }
    await this.links.connect(target);
  }

  async directory(volume: string): Promise<string> {
    const path = childPath(this.#root, volume);
    this.checkUsable();
    if (this.run.has("unused")) renameSync(this.run.at("unused"), this.run.at("mounted"));
    if (!(await isMountPoint(this.#root))) throw new Error("the file system was unmounted");
    await runTool("mkdir", "--parents", "--mode=777", path);
    if ((await runTool("stat", "--format=%F", path)).trim() !== "directory")
      throw new Error(`volume ${volume} is not a directory in the image`);
    this.checkUsable();
    return path;
  }

  filesAt(offsets: readonly number[]): Promise<readonly string[]> {
    return this.#locks.run("device", () => filesAtOffsets(`/dev/${this.#device.name}`, offsets));
  }

  async usage(): ReturnType<PrimaryDisks["usage"]> {
    if (this.#errorsAtMount === undefined) return undefined;
    this.#usage ??= runTool("stat", "--file-system", "--format=%S %b %a %d", this.#root)
      .then((text) => {
        const [unit = 0, total = 0, available = 0, freeInodes = 0] = text.split(" ").map(Number);
        // The file system's own metadata counts as used, so that the size is the one in the spec.
        const sizeBytes = Math.max(unit * total, Number(this.run.read("size") ?? 0));
        return this.#errorsAtMount === undefined
          ? undefined
          : { sizeBytes, usedBytes: sizeBytes - unit * available, freeInodes };
      })
      .catch(() => undefined)
      .finally(() => (this.#usage = undefined));
    const late = Promise.withResolvers<undefined>();
    const timer = setTimeout(() => late.resolve(undefined), usageTimeoutMs);
    return Promise.race([this.#usage, late.promise]).finally(() => clearTimeout(timer));
  }

  /** Returns the size of the files, without the file system's own metadata. */
  async dataBytes(): Promise<number> {
    const text = await runTool("stat", "--file-system", "--format=%S %b %f", this.#root);
    const [unit = 0, total = 0, free = 0] = text.split(" ").map(Number);
    return unit * (total - free);
  }

  grow(sizeBytes: number): Promise<boolean> {
    return this.#locks.run("device", async () => {
      this.checkUsable();
      if (sizeBytes <= Number(this.run.read("size"))) return true;
      if (sizeBytes > this.daemon.spanBytes || !canGrowMounted()) return false;
      const device = `/dev/${this.#device.name}`;
      if (await isSmallerThan(device, sizeBytes)) await growFileSystem(device, sizeBytes);
      this.run.write("size", String(sizeBytes));
      return true;
    });
  }

  async abort(): Promise<void> {
    if (!this.run.exists) return;
    this.run.write("aborted");
    await this.#killProcesses();
  }

  unmount(): Promise<boolean> {
    return this.#locks.run("mount", () =>
      this.#locks.run("device", async () => {
        const isClean = await this.#unmountCleanly().catch(() => false);
        await this.#tearDown();
        return isClean;
      }),
    );
  }

  get #errorsAtMount(): string | undefined {
    return readyMarkers.map((name) => this.run.read(name)).find((count) => count !== undefined);
  }

  async #start({ disk, sizeBytes, checkpoint, repairs, isSynchronous }: MountRequest): Promise<void> {
    const { run } = this;
    await run.create();
    await this.daemon.start(disk, spanOf(sizeBytes));
    await this.daemon.addCheckpoint(checkpoint);
    const device = await this.#device.attach();
    run.write("running");
    const copy = dirname(run.path);
    await checkBeforeMount(device, copy, repairs);
    // Growth while mounted is preferred, because the journal protects it.
    const growsMounted = canGrowMounted();
    if (!growsMounted && (await isSmallerThan(device, sizeBytes)))
      await growUnmounted(device, sizeBytes, copy);
    run.makeDirectory("volumes");
    const isWriteThrough = isSynchronous && this.#device.isDirect();
    if (isWriteThrough) run.write("no-barriers");
    const options = `noatime,errors=remount-ro,barrier=${isWriteThrough ? 0 : 1}`;
    await runTool("mount", "-t", "ext4", "-o", options, device, this.#root);
    await this.#device.detachWhenUnused();
    run.write("size", String(growsMounted ? 0 : sizeBytes));
    run.write("unused", this.#device.errorCount);
    // The smaller file system is usable, and the caller's next `grow` reports the error.
    await this.grow(sizeBytes).catch(() => undefined);
  }

  async #unmountCleanly(): Promise<boolean> {
    this.checkUsable();
    // If a container's bind mount keeps the file system alive, unmounting writes nothing.
    await runTool("sync", "--file-system", this.#root);
    this.checkUsable();
    this.run.delete(...readyMarkers);
    await this.sync.settled();
    await removeMountPoint(this.#root);
    if (!(await waitForRelease(() => this.#device.name === undefined))) return false;
    await this.#device.flush();
    return this.#ioFailure() === undefined && this.links.status.link === "connected";
  }

  /** Processes die first, so that nothing waits for the link and a remaining user cannot write to the image. */
  async #tearDown(): Promise<void> {
    this.run.delete(...readyMarkers, "running");
    await this.#killProcesses();
    await this.#device.detachWhenUnused();
    // This only frees the loop device sooner, so a failure must not keep the copy in use.
    if (this.run.exists) await removeMountPoint(this.#root).catch(() => undefined);
    await this.run.destroy();
  }

  async #killProcesses(): Promise<void> {
    this.links.interrupt();
    await this.run.kill("nbdfuse", "daemon");
    await this.links.kill();
  }

  #ioFailure(): MountStatus["failure"] {
    // QEMU reports the side before the request fails, so the side is read last.
    const { requestError } = this.#device;
    const diskError = this.daemon.diskError();
    if (diskError !== undefined) return { source: "disk", detail: `the disk has failed: ${diskError}` };
    if (this.run.has("aborted")) return otherFailure("the mount was aborted");
    if (this.run.has("running")) {
      if (!this.run.isRunning("daemon")) return otherFailure("qemu-storage-daemon has exited");
      if (!this.run.isRunning("nbdfuse")) return otherFailure("nbdfuse has exited");
    }
    return requestError === undefined
      ? undefined
      : otherFailure(
          `I/O to the volume's secondary copy failed; check that node's disk and network: ${requestError}`,
        );
  }

  #mountFailure(): MountStatus["failure"] {
    const errorsAtMount = this.#errorsAtMount;
    if (errorsAtMount === undefined) return otherFailure("a mount or unmount has not finished");
    const { errorCount } = this.#device;
    if (errorCount === undefined) return otherFailure("the file system was unmounted");
    return errorCount === errorsAtMount
      ? undefined
      : otherFailure("ext4 has found an error; see the kernel log");
  }
}

function otherFailure(detail: string): MountStatus["failure"] {
  return { source: "other", detail };
}
