/** A machine for tests of the real replicated disks. Its data is on an ext4 of its own, which can fail. */
import {
  closeSync,
  fstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openDisks } from "../../src/adapters/replicated-disks/open-disks.ts";
import { blockNodes } from "../../src/adapters/replicated-disks/qemu/primary/storage-daemon.ts";
import { RunDirectory } from "../../src/adapters/replicated-disks/qemu/run-directory.ts";
import { openLibc } from "../../src/linux/libc.ts";
import { attachLoopDevice, detachLoopDevice } from "../../src/linux/loop-device.ts";
import { withQmp } from "../../src/linux/qmp.ts";
import { programOutput, runProgram } from "../../src/linux/run-program.ts";
import { assert } from "../../src/model/assert.ts";
import type { OverwrittenBlocks, ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import { readOverwrittenFile } from "./overwritten-file.ts";
import { type DiskMachine, DiskPair, type Files, id, sizeBytes } from "./replicated-disks-suite.ts";

export const diskPrograms = ["qemu-storage-daemon", "nbdfuse", "socat", "mkfs.ext4", "losetup"];

const EXT4_IOC_SHUTDOWN = 0x80_04_58_7d;
const EXT4_GOING_FLAGS_NOLOGFLUSH = 2;

export async function qemuPair(): Promise<DiskPair<QemuMachine>> {
  const [a, b] = [new QemuMachine(), new QemuMachine()];
  await Promise.all([a.mountDisk(), b.mountDisk()]);
  return new DiskPair(a, b);
}

export class QemuMachine implements DiskMachine {
  readonly #directory = realpathSync(mkdtempSync(join(tmpdir(), "muster-disks-")));
  readonly #file = join(this.#directory, "disk");
  /** Too long for a socket's address, and with the separators of QEMU, socat and mountinfo. */
  readonly disk = join(this.#directory, `a, b:c${"-".repeat(100)}`);
  readonly root = join(this.disk, "copies");
  readonly image = join(this.root, id, "copy.img");
  readonly primary = new RunDirectory(join(this.root, id, "primary"));
  readonly secondary = new RunDirectory(join(this.root, id, "secondary"));
  disks: ReplicatedDisks = openDisks(this.root);
  #device = "";

  async mountDisk(): Promise<void> {
    await programOutput(["mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_journal_init=1", this.#file, "400M"]);
    mkdirSync(this.disk);
    await this.#mount();
  }

  async cyclePower(): Promise<void> {
    await this.failDisk();
    await this.#stop();
    await programOutput(["umount", this.disk]);
    await this.#mount();
    this.restartAgent();
  }

  async #stop(): Promise<void> {
    await this.disks.abort(id);
    await this.disks.unmount(id);
    await this.disks.stopServing(id);
  }

  async #mount(): Promise<void> {
    this.#device = await attachLoopDevice(this.#file);
    // Without barriers, a flush does not wait for the host's disk.
    await programOutput(["mount", "-o", "nobarrier", this.#device, this.disk]).finally(() =>
      detachLoopDevice(this.#device),
    );
  }

  restartAgent(): void {
    this.disks = openDisks(this.root);
  }

  async write(directory: string, name: string, text: string): Promise<boolean> {
    const argv = ["dd", `of=${join(directory, name)}`, "bs=1M", "conv=fsync"];
    return (await runProgram(argv, { input: text })).exitCode === 0;
  }

  async read(directory: string, name: string): Promise<string | undefined> {
    const { exitCode, stdout } = await runProgram([
      "dd",
      `if=${join(directory, name)}`,
      "bs=1M",
      "iflag=direct",
    ]);
    return exitCode === 0 ? stdout : undefined;
  }

  async settle(directory: string): Promise<void> {
    await programOutput(["sync", "--file-system", directory]);
  }

  makePlain(files: Files): string {
    const directory = mkdtempSync(join(this.disk, "plain-"));
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
    return directory;
  }

  readPlain(directory: string): Files {
    return Object.fromEntries(
      readdirSync(directory).map((name) => [name, readFileSync(join(directory, name), "utf8")]),
    );
  }

  pauseServer(isPaused: boolean): void {
    const pid = this.secondary.pidOf("server");
    if (pid !== undefined) process.kill(pid, isPaused ? "SIGSTOP" : "SIGCONT");
  }

  pauseDaemon(isPaused: boolean): void {
    const pid = this.primary.pidOf("daemon");
    if (pid !== undefined) process.kill(pid, isPaused ? "SIGSTOP" : "SIGCONT");
  }

  async fillDisk(): Promise<void> {
    await runProgram(["fallocate", "-l", "1G", join(this.disk, "large")]);
    await runProgram(["dd", "if=/dev/zero", `of=${join(this.disk, "rest")}`, "bs=4k", "conv=fsync"]);
  }

  async damage(kind: Parameters<DiskMachine["damage"]>[0]): Promise<void> {
    if (kind === "content") {
      const offset = Buffer.from(await Bun.file(this.image).slice(0, sizeBytes).bytes()).indexOf(
        Buffer.from("early".padEnd(4_096, "\0")),
      );
      await programOutput(["dd", `of=${this.image}`, "bs=1", `seek=${offset}`, "conv=notrunc,fsync"], {
        input: "damaged",
      });
      return;
    }
    const commands = {
      deleted: ["rm"],
      truncated: ["truncate", "--size=1M"],
      superblock: ["fallocate", "--zero-range", "--length=4096"],
      inode: ["debugfs", "-w", "-R", "clri /data/early"],
    };
    await programOutput([...commands[kind], this.image]);
  }

  async backUpImage(): Promise<() => Promise<unknown>> {
    const backup = join(this.disk, "backup");
    await programOutput(["cp", this.image, backup]);
    return () => programOutput(["cp", backup, this.image]);
  }

  killDaemon(): Promise<void> {
    return this.primary.kill("daemon");
  }

  async failDisk(): Promise<void> {
    const fd = openSync(this.disk, "r");
    const libc = openLibc({ ioctl: { args: ["i32", "u64", "ptr"], returns: "i32" } });
    try {
      assert(fstatSync(fd).dev === statSync(this.#device).rdev, "the directory is on the test's loop device");
      assert(
        libc.symbols.ioctl(fd, EXT4_IOC_SHUTDOWN, Uint32Array.of(EXT4_GOING_FLAGS_NOLOGFLUSH)) === 0,
        "ext4 shuts down",
      );
    } finally {
      libc.close();
      closeSync(fd);
    }
  }

  /** Returns the directories and the block nodes of snapshots. A mount or an export would keep one of them. */
  async snapshotLeftovers(): Promise<readonly string[]> {
    const nodes = this.primary.isRunning("daemon")
      ? (await withQmp(this.primary.path, blockNodes)).keys()
      : [];
    return [...readdirSync(this.root), ...nodes].filter((name) => /snapshot|filter|saved/.test(name));
  }

  readOverwritten({ copy, atMs }: OverwrittenBlocks): Promise<string> {
    return readOverwrittenFile(join(this.root, copy), String(atMs), "data/early");
  }

  async imageDigest(): Promise<string> {
    const [copy] = await this.disks.list();
    return String(Bun.hash(await Bun.file(this.image).slice(0, copy?.sizeBytes).bytes()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.#stop();
    } finally {
      await programOutput(["umount", "--lazy", this.disk]);
      rmSync(this.#directory, { recursive: true });
    }
  }
}
