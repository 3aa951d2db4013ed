/**
 * Finds the files to which a write with O_DIRECT may be in flight. Such a write sets the file's timestamps when it
 * is submitted, and a read does not wait for it. A copy pass can therefore read the old content under the final
 * timestamps. ext4 has no call that waits for these writes without changing the file.
 */
import { openSync, readSync } from "node:fs";
import { openFlags, type FileSyscalls } from "../../../linux/file-syscalls.ts";
import type { Status } from "./file-calls.ts";

const direct = process.arch === "arm64" ? 0o200000 : 0o40000;
const accessMode = 0o3;
/** The time within which a disk is assumed to complete a write: four times the kernel's timeout for a command. */
const writeMaxMs = 120_000;
/** Timestamps lag behind the wall clock by up to one timer tick. */
const tickMs = 10;
/** Stands for every file, because fdinfo has no inode numbers before Linux 5.14. */
const anyInode = "any";

export class DirectWriters {
  readonly #tree: FileSyscalls;
  readonly #proc = openSync("/proc", "r");
  readonly #buffer = Buffer.alloc(256);
  #scan: { readonly atMs: number; readonly inodes: ReadonlySet<string> } | undefined;

  /** Must be called before the chroot. */
  constructor(tree: FileSyscalls) {
    this.#tree = tree;
  }

  /** Each pass scans /proc at most once. */
  beginPass(): void {
    this.#scan = undefined;
  }

  /** Changes the working directory. */
  mayBeWriting({ changedNs, inode }: Status): boolean {
    const changedMs = Number(changedNs / 1_000_000n);
    if (changedMs + writeMaxMs < Date.now()) return false;
    const { atMs, inodes } = (this.#scan ??= { atMs: Date.now(), inodes: this.#openInodes() });
    return changedMs + tickMs >= atMs || inodes.has(anyInode) || inodes.has(inode.split(":").at(-1) ?? "");
  }

  /** Returns the inode numbers that are open for direct writes, on any file system. */
  #openInodes(): ReadonlySet<string> {
    const inodes = new Set<string>();
    const add = (fd: number): void => {
      const text = this.#buffer.toString("latin1", 0, readSync(fd, this.#buffer));
      const flags = Number.parseInt(/^flags:\s+(\d+)/m.exec(text)?.[1] ?? "0", 8);
      if ((flags & direct) !== 0 && (flags & accessMode) !== 0)
        inodes.add(/^ino:\s+(\d+)/m.exec(text)?.[1] ?? anyInode);
    };
    for (const pid of this.#tree.namesIn(this.#proc).filter((name) => /^\d+$/.test(name)))
      this.#ifOpens(this.#proc, `${pid}/fdinfo`, (directory) => {
        for (const name of this.#tree.namesIn(directory)) this.#ifOpens(directory, name, add);
      });
    // Leave /proc, which is outside the chroot.
    process.chdir("/");
    return inodes;
  }

  #ifOpens(directory: number, name: string, use: (fd: number) => void): void {
    let fd: number | undefined;
    try {
      fd = this.#tree.openAt(directory, name, openFlags.closeOnExec, 0);
      use(fd);
    } catch {
      // The process has exited, or has closed the file.
    } finally {
      if (fd !== undefined) this.#tree.close(fd);
    }
  }
}
