/**
 * A temporary mount of one state of an image. A qcow2 overlay takes the writes of the journal's replay.
 *
 *     ext4 > loop > nbdfuse > daemon: overlay (qcow2) -> source (the primary's export, or an idle image)
 *     primary's daemon > socat > daemon: saved (file)
 *
 * The primary's daemon opens no scratch file, because a request to a hung disk cannot be cancelled. Killing socat
 * ends such a request. All processes die with the agent.
 */
import { existsSync, symlinkSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { withQmp } from "../../../../linux/qmp.ts";
import { programOutput } from "../../../../linux/run-program.ts";
import type { VolumeDirectories } from "../../../../ports/replicated-disks.ts";
import { awaitJob, jobId } from "../block-job.ts";
import { startDaemon, startRelay } from "../daemon-start.ts";
import { checkBeforeMount } from "../image/ext4.ts";
import { childPath, copyCommand, refuseUnfinishedRestore } from "../image/volume-content.ts";
import { BlockDevice } from "../primary/block-device.ts";
import { RunDirectory } from "../run-directory.ts";
import { removeMountPoint, runTool, toolCommand } from "../tools.ts";

/** Older releases of QEMU fail an assertion if two reads of a snapshot overlap. */
const singleThreaded = ["-s"];
/** cp continues after an error, and would print one line for each file. */
const errorBytesMax = 16_384;

export class SnapshotMount {
  readonly #run: RunDirectory;
  readonly #device: BlockDevice;
  readonly #root: string;
  #atMount: { readonly readBytes: number; readonly errorCount: string | undefined } | undefined;
  #isAttached = false;

  constructor(path: string) {
    this.#run = new RunDirectory(path, { isTemporary: true });
    this.#device = new BlockDevice(this.#run);
    this.#root = this.#run.at("volumes");
  }

  get copiedBytes(): number {
    return Math.max(0, this.#device.readBytes - (this.#atMount?.readBytes ?? Infinity));
  }

  /** ext4 skips a directory block that it cannot read, so the exit code of cp does not prove a complete copy. */
  get failure(): string | undefined {
    if (!this.#isAttached) return undefined;
    if (!["daemon", "nbdfuse"].every((name) => this.#run.isRunning(name)))
      return "a process that reads the snapshot has exited";
    if (this.#device.requestError !== undefined)
      return "the disk is full, too slow or failing, so the volume's earlier blocks could not be saved or read";
    if (this.#atMount !== undefined && this.#device.errorCount !== this.#atMount.errorCount)
      return "ext4 has found an error in the volume; see the kernel log";
    return undefined;
  }

  isWaitingForDisk(): Promise<boolean> {
    return this.#run.hasBlockedThread("daemon");
  }

  /** Starts the daemon, and creates its files. */
  async start(scratch: string, spanBytes: number): Promise<void> {
    const run = this.#run;
    await mkdir(run.path, { mode: 0o700 });
    await run.create();
    await startDaemon(
      run,
      "daemon",
      ["qemu-storage-daemon", "--nbd-server", "addr.type=unix,addr.path=top"],
      {},
    );
    for (const [name, size] of Object.entries({ saved: spanBytes, replayed: 0 })) {
      const filename = join(scratch, name);
      await runTool("truncate", `--size=${size}`, "--", filename);
      await this.#execute("blockdev-add", {
        driver: "file",
        "node-name": name,
        filename,
        cache: { "no-flush": true },
      });
    }
    const options = { driver: "qcow2", file: "replayed", size: spanBytes };
    await this.#execute("blockdev-create", { "job-id": jobId, options });
    await awaitJob((converse) => withQmp(run.path, converse));
  }

  /** Returns the socket of the export `saved`. */
  async serveSavedBlocks(): Promise<string> {
    await this.#export("saved", "saved");
    await startRelay(this.#run, "relay", "UNIX-CONNECT:top");
    return this.#run.at("relay");
  }

  mountExport(socket: string): Promise<void> {
    symlinkSync(socket, this.#run.at("source"));
    return this.#mount({ driver: "nbd", server: { type: "unix", path: "source" }, export: "snapshot" });
  }

  /** Takes no lock on the image, because a lock would fail the start of a replica. */
  mountImage(filename: string, isDirect: boolean): Promise<void> {
    return this.#mount({ driver: "file", filename, locking: "off", cache: { direct: isDirect } });
  }

  /** A volume that no container has used yet is empty. */
  async copy(into: VolumeDirectories, signal: AbortSignal): Promise<void> {
    await refuseUnfinishedRestore(this.#root);
    const listing = await runTool("find", this.#root, "-mindepth", "1", "-maxdepth", "1", "-printf", "%y%f/");
    const types = new Map(listing.split("/").map((entry) => [entry.slice(1), entry[0]]));
    for (const [volume, target] of into) {
      const type = types.get(volume);
      if (type !== undefined && type !== "d")
        throw new Error(`volume ${volume} is not a directory in the image`);
      const argv =
        type === undefined
          ? ["mkdir", "--parents", "--mode=777", "--", target]
          : copyCommand(childPath(this.#root, volume), target);
      await programOutput(toolCommand(...argv), { signal, outputBytesMax: errorBytesMax });
    }
  }

  /** Fails the requests of the primary's daemon and of the mount. Does not wait for the scratch disk. */
  async disconnect(): Promise<void> {
    this.#run.kill("nbdfuse", "daemon").catch(() => undefined);
    await this.#run.kill("relay");
  }

  /** Every step can be repeated. */
  async remove(): Promise<void> {
    const run = this.#run;
    this.#isAttached = false;
    this.#atMount = undefined;
    if (!existsSync(run.path)) return;
    await run.kill("relay", "nbdfuse", "daemon");
    await this.#device.detachWhenUnused();
    await removeMountPoint(this.#root);
    await removeMountPoint(run.path);
  }

  async #mount(source: object): Promise<void> {
    const backing = { ...source, "read-only": true };
    await this.#execute("blockdev-add", {
      driver: "qcow2",
      "node-name": "overlay",
      file: "replayed",
      backing,
    });
    await this.#export("overlay", "copy");
    const device = await this.#device.attach(singleThreaded);
    this.#isAttached = true;
    await checkBeforeMount(device, this.#run.path, false);
    this.#run.makeDirectory("volumes");
    await runTool("mount", "-t", "ext4", "-o", "ro,errors=continue,nosuid,nodev,noexec", device, this.#root);
    await this.#device.detachWhenUnused();
    this.#atMount = { readBytes: this.#device.readBytes, errorCount: this.#device.errorCount };
  }

  #export(node: string, name: string): Promise<unknown> {
    return this.#execute("block-export-add", {
      type: "nbd",
      id: name,
      "node-name": node,
      name,
      writable: true,
    });
  }

  #execute(command: string, args: object): Promise<unknown> {
    return withQmp(this.#run.path, (qmp) => qmp.execute(command, args));
  }
}
