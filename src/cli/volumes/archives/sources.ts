/** The local sources of an import: a folder, a tar file, or standard input. None is ever written to. */
import { accessSync, constants, createReadStream, lstatSync, statSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { resolve } from "node:path";
import { pipeline, Readable } from "node:stream";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { streamOf, untilInterrupted } from "../../../client/bounded-input.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { errorCode, errorMessage } from "../../../model/error-message.ts";
import { compressionOf, magicByteCount } from "../../../model/images/compression.ts";
import { packWithTar, TarFailure } from "../../archives/system-tar.ts";
import type { Console } from "../../terminal/console.ts";

export interface Source {
  /** The expected size of the data. */
  readonly bytes?: number;
  /** Returns a tar archive, which may be compressed. The stream must fail if the archive lacks anything. */
  open(): ReadableStream<Uint8Array>;
}

const chunkBytes = 256 * 1024;

export async function sourceAt(path: string, console: Console): Promise<Source> {
  if (path === "-") return { open: () => streamOf(untilInterrupted(console.input(), console.interrupted)) };
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) throw unreadable(`${path} does not exist`);
  if (stats.isDirectory()) return folderSource(path);
  return {
    ...(stats.isFile() && { bytes: stats.size }),
    open: () => streamOf(createReadStream(path, { highWaterMark: chunkBytes })),
  };
}

/** Rejects if the user cannot read everything in the folder. */
export async function folderSource(path: string): Promise<Required<Source>> {
  const top = resolve(path);
  const bytes = await diskUsageOf(top).catch((error: unknown) => {
    throw unreadable(
      `cannot read all of ${path}: ${errorMessage(error)}`,
      "run the command as root, or pack the folder as root: sudo tar -C FOLDER -c . | muster volume import DATA -",
    );
  });
  return { bytes, open: () => streamOf(packFolder(top, path)) };
}

/** Returns the allocated bytes, as du(1) does. Rejects if a file or a directory cannot be read. */
async function diskUsageOf(top: string): Promise<number> {
  const linked = new Set<string>();
  const directories = [Buffer.from(`${top}/`)];
  let blocks = statSync(top).blocks;
  for (let directory; (directory = directories.pop()) !== undefined;)
    for (const name of await readdir(directory, { encoding: "buffer" })) {
      const path = Buffer.concat([directory, name]);
      try {
        const stats = lstatSync(path);
        if (stats.isDirectory()) directories.push(Buffer.concat([path, Buffer.from("/")]));
        if (stats.isFile()) accessSync(path, constants.R_OK);
        const id = `${stats.dev} ${stats.ino}`;
        if (!linked.has(id)) blocks += stats.blocks;
        if (stats.isFile() && stats.nlink > 1) linked.add(id);
      } catch (error) {
        // tar can read a path that is too long for one system call.
        if (errorCode(error) !== "ENAMETOOLONG") throw error;
      }
    }
  return blocks * 512;
}

async function* packFolder(top: string, label: string): AsyncGenerator<Uint8Array> {
  try {
    yield* packWithTar(top, ".", "volume");
  } catch (error) {
    if (!(error instanceof TarFailure)) throw error;
    throw unreadable(
      `cannot read all of ${label}: ${error.message}`,
      "stop every program that writes to the folder, and try again",
    );
  }
}

/** Yields the tar archive in `input`, which may be compressed with gzip or zstd. */
export async function* decompressed(
  input: AsyncIterable<Uint8Array>,
  label: string,
): AsyncGenerator<Uint8Array> {
  const chunks = input[Symbol.asyncIterator]();
  let first: Uint8Array = new Uint8Array();
  for (let next; first.length < magicByteCount && (next = await chunks.next()).done !== true;)
    first = Buffer.concat([first, next.value]);
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield first;
    yield* { [Symbol.asyncIterator]: () => chunks };
  }
  try {
    if (first.length === 0) throw unreadable(`${label} is empty`);
    // The name of the first entry can look like the magic bytes of a compression.
    const isTar = Buffer.from(first.subarray(257, 262)).toString() === "ustar";
    const compression = isTar ? undefined : compressionOf(first);
    if (compression === undefined) return yield* whole();
    if (compression !== "gzip" && compression !== "zstd")
      throw unreadable(
        `${label} is compressed with ${compression}`,
        "import a tar archive that is plain, or compressed with gzip or zstd",
      );
    const decoder = (compression === "gzip" ? createGunzip : createZstdDecompress)({ chunkSize: chunkBytes });
    try {
      yield* pipeline(Readable.from(whole(), { objectMode: false }), decoder, () => {});
    } catch (error) {
      if (error instanceof CommandFailure) throw error;
      throw unreadable(`${label} cannot be decompressed: ${errorMessage(error)}`);
    }
  } finally {
    void chunks.return?.().catch(() => {});
  }
}

function unreadable(message: string, next = "name a folder, or a complete tar archive"): CommandFailure {
  return new CommandFailure({ code: "invalid-request", message, next });
}
