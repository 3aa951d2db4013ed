/** The local sources of an import: a folder, a tar file, or standard input. None is ever written to. */
import { createReadStream, statSync } from "node:fs";
import { resolve } from "node:path";
import { pipeline, Readable } from "node:stream";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { streamOf, untilInterrupted } from "../../../client/bounded-input.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { runProgram } from "../../../linux/run-program.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { compressionOf, magicByteCount } from "../../../model/images/compression.ts";
import type { Console } from "../../terminal/console.ts";

export interface Source {
  /** The expected size of the data. */
  readonly bytes?: number;
  /** Returns a tar archive, which may be compressed. The stream must fail if the archive lacks anything. */
  open(): ReadableStream<Uint8Array>;
}

const chunkBytes = 256 * 1024;

/** The locale and TAR_OPTIONS would change how tar treats names and files. */
export const tarEnvironment = () => ({ PATH: process.env["PATH"], LC_ALL: "C" });
export const tarOptions = ["--file=-", "--numeric-owner", "--xattrs", "--xattrs-include=*"] as const;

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
  const top = `${resolve(path)}/.`;
  const isUnreadable = ["(", "-type", "f", "-o", "-type", "d", ")", "!", "-readable"];
  const found = await runProgram(["find", top, ...isUnreadable, "-printf", "%P: Permission denied", "-quit"]);
  if (found.exitCode !== 0 || found.stdout !== "")
    throw unreadable(
      `cannot read all of ${path}: ${found.stdout.replace(/^: /, "") || found.stderr.trim().split("\n")[0]}`,
      "run the command as root, or pack the folder as root: sudo tar -C FOLDER -c . | muster volume import DATA -",
    );
  const usage = await runProgram(["du", "--summarize", "--block-size=1", top]);
  return {
    bytes: Number.parseInt(usage.stdout) || 0,
    open: () => streamOf(packFolder(top, path)),
  };
}

async function* packFolder(top: string, label: string): AsyncGenerator<Uint8Array> {
  const format = [
    "--format=pax",
    "--pax-option=delete=atime,delete=ctime",
    "--sparse",
    "--blocking-factor=256",
  ];
  const child = Bun.spawn(["tar", "--create", ...tarOptions, ...format, "--warning=no-file-ignored", "."], {
    cwd: top,
    stdio: ["ignore", "pipe", "pipe"],
    env: tarEnvironment(),
  });
  const errors = child.stderr.text();
  try {
    yield* child.stdout;
    if ((await child.exited) === 0) return;
    const [reason] = (await errors).trim().split("\n");
    throw unreadable(
      `cannot read all of ${label}: ${reason || "tar was killed"}`,
      "stop every program that writes to the folder, and try again",
    );
  } finally {
    child.kill("SIGKILL");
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
