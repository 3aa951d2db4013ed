/** The block device of a storage daemon: nbdfuse presents the export as a file, which backs a loop device. */
import { readdirSync, readFileSync } from "node:fs";
import { isErrno } from "../../../../linux/files.ts";
import { runWithFreeDevice } from "../../../../linux/loop-device.ts";
import { runProgram } from "../../../../linux/run-program.ts";
import type { MountStatus } from "../../../../ports/replicated-disks.ts";
import type { RunDirectory } from "../run-directory.ts";
import { runTool, toolCommand } from "../tools.ts";

/**
 * The kernel zeroes blocks of a loop device by punching a hole. nbdfuse turns that into a trim, which QEMU
 * ignores, so ext4 would expose old data. The subdir module of libfuse does not implement fallocate, and the
 * kernel then writes real zeros.
 */
const withoutFallocate = ["-o", "modules=subdir", "-o", "subdir=/"];

/**
 * mkfs, e2fsck and mount query every loop device, which reads its file's attributes. Waiting writes can occupy
 * all threads of nbdfuse, and would then block those programs for every other copy on the machine.
 */
const cachedAttributes = ["-o", "attr_timeout=1000000000"];

export class BlockDevice {
  readonly #run: RunDirectory;
  #lastName: string | undefined;

  constructor(run: RunDirectory) {
    this.#run = run;
  }

  /** Such as `loop3`. Devices are reused, so the unique name of the backing file identifies this one. */
  get name(): string | undefined {
    const file = this.#run.read("backing-file");
    if (file === undefined) return undefined;
    const isOwn = (name: string): boolean =>
      readSysfs(`block/${name}/loop/backing_file`)?.includes(file) === true;
    if (this.#lastName === undefined || !isOwn(this.#lastName))
      this.#lastName = readdirSync("/sys/block").find(isOwn);
    return this.#lastName;
  }

  get requests(): Pick<MountStatus, "inFlight" | "completed"> {
    const { name } = this;
    const fields = (name && readSysfs(`block/${name}/stat`))?.split(/\s+/) ?? [];
    const field = (index: number): number => Number(fields[index] ?? 0);
    // See Documentation/block/stat.rst in Linux.
    const [reads, writes, inFlight, flushes] = [field(0), field(4), field(8), field(15)];
    return { inFlight, completed: reads + writes + flushes };
  }

  /** A counter that also includes the device's earlier uses. */
  get readBytes(): number {
    return Number(readSysfs(`block/${this.name}/stat`)?.split(/\s+/)[2] ?? 0) * 512;
  }

  /** The number of errors that ext4 has recorded, or undefined if the device is not mounted anywhere. */
  get errorCount(): string | undefined {
    const { name } = this;
    return name && readSysfs(`fs/ext4/${name}/errors_count`);
  }

  /** nbdfuse logs a failed request before the kernel learns of the failure. */
  get requestError(): string | undefined {
    return this.#run.lastError("nbdfuse") || undefined;
  }

  get #file(): string {
    return `fuse/${this.#run.read("backing-file")}`;
  }

  /** Returns whether writes bypass the backing file's page cache. The kernel may ignore the request for that. */
  isDirect(): boolean {
    return readSysfs(`block/${this.name}/loop/dio`) === "1";
  }

  /** Returns the device's path. */
  async attach(fuseFlags: readonly string[] = []): Promise<string> {
    const run = this.#run;
    run.makeDirectory("fuse");
    run.write("backing-file", crypto.randomUUID());
    await run.start("nbdfuse", [
      ...["nbdfuse", ...withoutFallocate, ...cachedAttributes, ...fuseFlags],
      ...["-C", "1", "-P", "nbdfuse.ready", this.#file, "nbd+unix:///copy?socket=top"],
    ]);
    const file = run.at(this.#file);
    // ext4 does not use the first sector.
    if ((await runProgram(toolCommand("fallocate", "--punch-hole", "--length", "512", file))).exitCode === 0)
      throw new Error(
        "this release of libfuse is not supported, because it would let nbdfuse drop writes of zeros",
      );
    // Without this call, Linux 6.1 can take the file for empty.
    await runTool("stat", file);
    const flags = ["--find", "--show", "--direct-io=on", "--sector-size", "4096"];
    return (await runWithFreeDevice(toolCommand("losetup", ...flags, file))).trim();
  }

  /** Makes the kernel free the device once nothing has it open or mounted. */
  async detachWhenUnused(): Promise<void> {
    const { name } = this;
    if (name !== undefined && readSysfs(`block/${name}/loop/autoclear`) === "0" && this.name === name)
      await runTool("losetup", "--detach", `/dev/${name}`);
  }

  /** Flushes both copies. */
  async flush(): Promise<void> {
    await runTool("sync", "--data", this.#run.at(this.#file));
  }
}

export function readSysfs(path: string): string | undefined {
  try {
    return readFileSync(`/sys/${path}`, "utf8").trim();
  } catch (error) {
    if (isErrno(error, "ENOENT", "ENODEV", "ENXIO")) return undefined;
    throw error;
  }
}
