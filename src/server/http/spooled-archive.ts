/**
 * Spools an image archive from a pipe or connection to a temporary file, because loading an archive needs
 * random access.
 */
import { lstat, mkdtemp, open, readdir, rm, statfs } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { createZstdDecompress } from "node:zlib";
import { errorCode } from "../../model/error-message.ts";
import { formatBytes } from "../../format/bytes.ts";
import { compressionOf } from "../../model/images/compression.ts";
import { wasmKindOf } from "../../model/images/wasm.ts";
import { ProblemError } from "../../model/problems/problem.ts";

const spoolBytesMax = 64_000_000_000;
/** Maximum fraction of the free disk space to use, because other processes write to the same disk. */
const shareMax = 0.9;
const prefix = "muster-load-";
const fileName = "archive.tar";
/** A file without a write for this long belongs to a process that was killed. */
const abandonedMs = 6 * 3_600_000;
const tarHeaderBytes = 512;
const diskSpaceHint =
  "give the path of the archive on the agent's machine instead, or set TMPDIR to a directory with more free space";

/** The directories of this process, which are not abandoned whatever the clock says. */
const inUse = new Set<string>();

/** A temporary file, which is deleted on disposal. */
export interface Spooled extends AsyncDisposable {
  readonly path: string;
}

/**
 * Writes the chunks to a temporary file. `label` is the archive's name in error messages. Errors from
 * `chunks` are rethrown unchanged.
 */
export async function spool(chunks: AsyncIterable<Uint8Array>, label: string): Promise<Spooled> {
  const notWritten = (error: unknown): never => {
    if (!(error instanceof Error && "syscall" in error)) throw error;
    const message = `${label} could not be written to ${tmpdir()}: ${error.message}`;
    throw new ProblemError({ code: "internal", message, next: diskSpaceHint }, { cause: error });
  };
  await removeAbandoned();
  const directory = await mkdtemp(join(tmpdir(), prefix)).catch(notWritten);
  inUse.add(directory);
  const remove = (): Promise<void> =>
    rm(directory, { recursive: true, force: true }).finally(() => inUse.delete(directory));
  const path = join(directory, fileName);
  try {
    const { bavail, bsize } = await statfs(directory);
    const bytesMax = Math.min(spoolBytesMax, bavail * bsize * shareMax);
    await using file = await open(path, "wx", 0o600);
    for await (const piece of checked(chunks, bytesMax, label)) await file.appendFile(piece);
  } catch (error) {
    await remove();
    notWritten(error);
  }
  return { path, [Symbol.asyncDispose]: remove };
}

async function removeAbandoned(): Promise<void> {
  const names = (await readdir(tmpdir()).catch(() => [])).filter((name) => name.startsWith(prefix));
  await Promise.allSettled(
    names.map(async (name) => {
      const directory = join(tmpdir(), name);
      const [{ uid }, { mtimeMs }] = [await lstat(directory), await lstat(join(directory, fileName))];
      if (uid === process.getuid?.() && !inUse.has(directory) && Math.abs(Date.now() - mtimeMs) > abandonedMs)
        await rm(directory, { recursive: true });
    }),
  );
}

/** Decompresses zstd on arrival. The image store would need a second temporary file for that. */
export async function* decompressed(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* pipeline(chunks, createZstdDecompress(), () => {});
  } catch (error) {
    if (!/^Z_|ZSTD/.test(errorCode(error) ?? "")) throw error;
    throw new ProblemError(
      { code: "invalid-request", message: "the body is not valid zstd data" },
      { cause: error },
    );
  }
}

/**
 * Passes the chunks through, and throws ProblemError as soon as the data is too long or not an archive. Input
 * shorter than a tar header is not checked here, and is rejected when the image is loaded.
 */
export async function* checked(
  chunks: AsyncIterable<Uint8Array>,
  bytesMax: number,
  label: string,
): AsyncGenerator<Uint8Array> {
  let first = Buffer.alloc(0);
  let bytes = 0;
  for await (const piece of chunks) {
    if (first.length < tarHeaderBytes) {
      first = Buffer.concat([first, piece.subarray(0, tarHeaderBytes)]);
      if (first.length >= tarHeaderBytes && !beginsArchive(first))
        throw new ProblemError({
          code: "invalid-request",
          message: `${label} is not an image archive: it is neither a tar file nor a compressed file`,
          next: "pipe in the output of docker save or muster image save",
        });
    }
    bytes += piece.length;
    if (bytes > bytesMax)
      throw new ProblemError({
        code: "invalid-request",
        message: `${label} exceeds the limit of ${formatBytes(Math.floor(bytesMax))} for a temporary image archive in ${tmpdir()}`,
        next: diskSpaceHint,
      });
    yield piece;
  }
}

/**
 * Returns whether the bytes begin a compressed file, a WebAssembly file or a tar file. Every tar format has
 * the header's checksum in octal digits at byte 148.
 */
function beginsArchive(first: Buffer): boolean {
  return (
    compressionOf(first) !== undefined ||
    wasmKindOf(first) !== undefined ||
    /^ *[0-7]+ +$/.test(first.toString("latin1", 148, 156).replaceAll("\0", " "))
  );
}
