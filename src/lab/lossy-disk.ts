/**
 * A lab machine's disk that loses unsynced writes at a power cut: an ext4 file system in a sparse image file.
 *
 * The disk is mounted only inside its machine. A mount on the host would be copied into every later mount
 * namespace, and each copy would keep the file system alive.
 */
import {
  closeSync,
  existsSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  realpathSync,
  statSync,
} from "node:fs";
import { chmod, rm, truncate, writeFile } from "node:fs/promises";
import { openLibc, SystemCallError } from "../linux/libc.ts";
import { attachLoopDevice, detachLoopDevice } from "../linux/loop-device.ts";
import { command } from "./command.ts";
import { LabError } from "./errors.ts";
import { inMachine, pathInMachine } from "./machine.ts";
import { until } from "./until.ts";

const sizeBytes = 64 * 1024 ** 3;
const releaseTimeoutMs = 60_000;
/** EXT4_IOC_SHUTDOWN and its flag EXT4_GOING_FLAGS_NOLOGFLUSH, from linux/ext4.h. */
const shutdownRequest = 0x8004587d;
const noLogFlush = 2;

export class LossyDisk {
  readonly #mountPoint: string;
  readonly #image: string;

  constructor(mountPoint: string) {
    this.#mountPoint = mountPoint;
    this.#image = `${mountPoint}.img`;
  }

  async format(): Promise<void> {
    await writeFile(this.#image, "", { mode: 0o600 });
    await truncate(this.#image, sizeBytes);
    await command([
      ...["mkfs.ext4", "-q", "-m", "0", "-J", "size=64", "-O", "^resize_inode"],
      ...["-E", "lazy_itable_init=1,lazy_journal_init=1", "--", this.#image],
    ]);
  }

  /** Mounts the disk in the machine whose init process is `pid`. The loop device ends with the machine. */
  async mount(pid: number): Promise<void> {
    await this.release();
    const device = await attachLoopDevice(this.#image).catch((cause: unknown) => {
      throw new LabError(
        `cannot attach ${this.#image} to a loop device: ${String(cause)}`,
        { code: "unsuitable", what: "loop device" },
        { cause, next: "load the kernel's loop module, or omit --lossy-disks" },
      );
    });
    try {
      await command(inMachine(pid, ["mount", "-t", "ext4", "-o", "noinit_itable", device, this.#mountPoint]));
    } finally {
      await detachLoopDevice(device);
    }
    const root = pathInMachine(pid, this.#mountPoint);
    await chmod(root, 0o700);
    await rm(`${root}/lost+found`, { recursive: true, force: true });
  }

  /** Discards the page cache and the uncommitted journal. All later I/O fails until the next mount. */
  dropUnsyncedWrites(pid: number): void {
    const root = openSync(pathInMachine(pid, this.#mountPoint), "r");
    const libc = openLibc({ ioctl: { args: ["i32", "u64", "ptr"], returns: "i32" } });
    try {
      // After an interrupted boot, the directory is on the host's file system, which must never be shut down.
      if (!this.#devices().some((device) => statSync(`/dev/${device}`).rdev === fstatSync(root).dev)) return;
      if (libc.symbols.ioctl(root, shutdownRequest, Uint32Array.of(noLogFlush)) !== 0)
        throw new SystemCallError(`EXT4_IOC_SHUTDOWN of ${this.#image}`, libc.errno());
    } finally {
      libc.close();
      closeSync(root);
    }
  }

  /** Waits until the kernel has unmounted the disk of a machine that is off, and has freed its loop device. */
  async release(): Promise<void> {
    const options = { timeoutMs: releaseTimeoutMs, signal: new AbortController().signal };
    await until(`${this.#image} is unmounted`, options, async () => {
      const [device] = this.#devices();
      if (device === undefined) return undefined;
      // An interrupted `mount` leaves a device that the kernel does not free by itself.
      if (loopAttribute(device, "autoclear") === "0" && this.#devices().includes(device))
        await detachLoopDevice(`/dev/${device}`);
      return `a process still uses /dev/${device}`;
    });
  }

  /** Reads sysfs, because `losetup --associated` queries every loop device's file, and hangs on a suspended FUSE server. */
  #devices(): readonly string[] {
    if (!existsSync(this.#image)) return [];
    const image = realpathSync(this.#image);
    return readdirSync("/sys/block").filter((name) => loopAttribute(name, "backing_file") === image);
  }
}

/** Returns undefined unless the device is an attached loop device. */
function loopAttribute(device: string, attribute: string): string | undefined {
  try {
    return readFileSync(`/sys/block/${device}/loop/${attribute}`, "utf8").trimEnd();
  } catch {
    return undefined;
  }
}
