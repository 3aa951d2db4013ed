/**
 * The earlier content of the blocks that a resync overwrites. A block is on the disk here before the image changes.
 *
 * The files `1`, `2` and so on are compressed patches, each the inverse of a received one. `link.qcow2` has the
 * blocks that a link has overwritten, and is always the newest file: it is rolled back before the next attempt,
 * which sends those blocks again. Every rollback can be repeated after a power cut.
 */
import { existsSync } from "node:fs";
import { mkdir, open, readdir, readFile, rm, stat, statfs } from "node:fs/promises";
import { join } from "node:path";
import { renameDurably, syncDirectory, writeDurably } from "../../../../linux/durable-file.ts";
import { type Qmp, withQmp } from "../../../../linux/qmp.ts";
import { awaitJob, jobId } from "../block-job.ts";
import { applyPatch, inverseOf, type OpenImage } from "../image/comparison.ts";
import type { CopyDirectory } from "../image/copy-directory.ts";
import { unlessMissing } from "../image/copy-record.ts";
import { type CacheMode, diskOptions } from "../image/image-file.ts";
import { firstPatch, linkLog, markedFiles, setMarker, undoDirectory } from "../image/undo-markers.ts";
import { startDaemon } from "../daemon-start.ts";
import { freeBytesAt } from "../requirements.ts";
import type { RunDirectory } from "../run-directory.ts";
import type { OverwrittenFiles } from "./overwritten-files.ts";

/** In the server's run directory. */
export const undoSocket = "undo/nbd";

/** More than the requests of a resync that are in flight at once. */
const marginBytes = 8 * 2 ** 20;
const noSpace =
  "the disk has too little free space to keep the copy's earlier state during the resync; free some space, or remove that outdated copy";

export class UndoLog {
  readonly #files: CopyDirectory;
  readonly #run: RunDirectory;
  readonly #mode: CacheMode;
  readonly #overwritten: OverwrittenFiles;
  readonly #path: string;
  #patches: { count: number; bytes: number } | undefined;
  /** The size that the last link's file has reached, and which the next attempt therefore needs. */
  #linkBytes = 0;

  constructor(files: CopyDirectory, run: RunDirectory, mode: CacheMode, overwritten: OverwrittenFiles) {
    this.#overwritten = overwritten;
    this.#files = files;
    this.#run = run;
    this.#mode = mode;
    this.#path = join(files.path, undoDirectory);
  }

  async saveBefore(image: OpenImage, patch: Uint8Array): Promise<void> {
    const inverse = await Bun.zstdCompress(await inverseOf(image, patch), { level: 1 });
    await this.#prepare(inverse.length);
    const patches = await this.#countPatches();
    await writeDurably(join(this.#path, String(patches.count + 1)), inverse);
    patches.count += 1;
    patches.bytes += inverse.length;
    await setMarker(this.#files.path, firstPatch, true);
  }

  /** Starts the daemon that stores a server's overwritten blocks. Only an export can sync after each write. */
  async startForLink(): Promise<void> {
    const limitBytes = await this.#prepare(this.#linkBytes);
    const { size } = await stat(this.#files.image);
    await using file = await open(join(this.#path, "new"), "w", 0o600);
    await this.#start([
      ...["prlimit", `--fsize=${limitBytes}`, "qemu-storage-daemon"],
      ...[
        "--blockdev",
        "file,node-name=file,filename=../undo/new",
        "--nbd-server",
        `addr.type=unix,addr.path=${undoSocket}`,
      ],
    ]);
    await this.#runJob("blockdev-create", { options: { driver: "qcow2", file: "file", size } });
    await this.#monitor(async (qmp) => {
      await qmp.execute("blockdev-add", { driver: "qcow2", "node-name": "undo", file: "file" });
      await qmp.execute("block-export-add", {
        type: "nbd",
        id: "export",
        "node-name": "undo",
        writable: true,
        writethrough: true,
      });
    });
    await file.sync();
    await renameDurably(join(this.#path, "new"), join(this.#path, linkLog));
    await setMarker(this.#files.path, linkLog, true);
  }

  /** Undoes the writes of the last link. No server may run. */
  async rollBackLink(): Promise<void> {
    const file = await stat(join(this.#path, linkLog)).catch(unlessMissing);
    if (file === undefined) return;
    await this.#run.kill("undo");
    await this.#run.create();
    try {
      await this.#start([
        ...["qemu-storage-daemon", "--blockdev", await diskOptions(this.#files.image, this.#mode)],
        ...[
          "--blockdev",
          `qcow2,node-name=undo,backing=disk,file.driver=file,file.filename=../undo/${linkLog}`,
        ],
      ]);
      await this.#runJob("block-commit", { device: "undo", "auto-dismiss": false });
    } finally {
      await this.#run.kill("undo");
      await this.#run.destroy();
    }
    await using image = await this.#files.open("write");
    await image.file.sync();
    await setMarker(this.#files.path, linkLog, false);
    await rm(join(this.#path, linkLog));
    await syncDirectory(this.#path);
    this.#linkBytes = file.size;
  }

  /** Undoes all writes. The caller syncs the image. */
  async rollBack(): Promise<void> {
    await this.rollBackLink();
    await using image = await this.#files.open("write");
    for (let { count } = await this.#countPatches(); count > 0; count--)
      await applyPatch(image, await Bun.zstdDecompress(await readFile(join(this.#path, String(count)))));
  }

  /**
   * Ends the log. With `finishedMs`, its patches are kept if the disk allows it. The removal is durable with the next
   * write of the copy's record, which is in the same directory.
   */
  async end(finishedMs: number | undefined): Promise<void> {
    this.#patches = undefined;
    this.#linkBytes = 0;
    for (const name of markedFiles) await setMarker(this.#files.path, name, false);
    if (finishedMs !== undefined && existsSync(join(this.#path, firstPatch))) {
      for (const name of [linkLog, "new"]) await rm(join(this.#path, name), { force: true });
      await this.#overwritten.keep(this.#files.path, this.#path, finishedMs).catch(() => undefined);
    }
    await rm(this.#path, { recursive: true, force: true });
  }

  /** Returns how much the log may still grow: into the space for copies, or else to half of the free space. */
  async #prepare(neededBytes: number): Promise<number> {
    const { path } = this.#files;
    const { bavail, bsize } = await statfs(path);
    const halfBytes = Math.floor((bavail * bsize - (await this.#countPatches()).bytes) / 2);
    const limitBytes = Math.max(await freeBytesAt(path), halfBytes);
    if (neededBytes + marginBytes > limitBytes) {
      if (await this.#overwritten.removeOldest()) return this.#prepare(neededBytes);
      throw new Error(noSpace);
    }
    if ((await mkdir(this.#path, { recursive: true, mode: 0o700 })) !== undefined) await syncDirectory(path);
    return limitBytes;
  }

  async #countPatches(): Promise<{ count: number; bytes: number }> {
    if (this.#patches !== undefined) return this.#patches;
    const names =
      (await readdir(this.#path).catch(unlessMissing))?.filter((name) => /^\d+$/.test(name)) ?? [];
    let bytes = 0;
    for (const name of names) bytes += (await stat(join(this.#path, name))).size;
    return (this.#patches = { count: names.length, bytes });
  }

  #start(argv: readonly string[]): Promise<void> {
    this.#run.makeDirectory("undo");
    return startDaemon(this.#run, "undo", argv, { directory: "undo" });
  }

  async #runJob(command: string, options: object): Promise<void> {
    await this.#monitor((qmp) => qmp.execute(command, { "job-id": jobId, ...options }));
    await awaitJob((converse) => this.#monitor(converse));
  }

  #monitor<T>(converse: (qmp: Qmp) => Promise<T>): Promise<T> {
    return withQmp(this.#run.at("undo"), converse);
  }
}
