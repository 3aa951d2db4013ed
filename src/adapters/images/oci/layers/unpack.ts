/**
 * `muster internal-unpack`: unpacks one layer in a child process. A separate process keeps the agent's event
 * loop free, returns its memory to the system on exit, and can chroot into the layer's directory before it
 * reads the archive.
 *
 * Takes an UnpackRequest as a JSON argument and prints an UnpackReport as one line of JSON. Exits with 0 if
 * the layer is complete, otherwise 1. The agent syncs the filesystem afterwards, so that one sync can cover
 * many layers.
 */
import { createReadStream, fstatSync, openSync, readSync, writeSync } from "node:fs";
import { constants, setPriority } from "node:os";
import type { Readable } from "node:stream";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { SystemCallError } from "../../../../linux/libc.ts";
import { ArchiveError, displayName, TarReader } from "../../../../linux/tar-reader.ts";
import { tarEnd, tarHeader, tarPadding } from "../../../../linux/tar-writer.ts";
import { artifactPath, wasmHeaderBytes, wasmKindOf } from "../../../../model/images/wasm.ts";
import { parseJson } from "../../../../wire/encoding/json.ts";
import { LayerWriter } from "./layer-writer.ts";
import { FileSyscalls, openFlags } from "../../../../linux/file-syscalls.ts";
import { LowerLayers, LowerLayersNeeded } from "./lower-layers.ts";
import { magicByteCount, compressionOf } from "../../../../model/images/compression.ts";
import { unpackRequestSchema, type UnpackReport, type UnpackRequest } from "./unpack-request.ts";

const chunkBytes = 256 * 1024;
/** Lowers the CPU priority below that of the agent and the workloads. */
const niceness = 5;

/** Entry point of the child process. Returns the exit status. */
export async function unpackMain(args: readonly string[]): Promise<number> {
  const request = parseJson(unpackRequestSchema, args[0] ?? "");
  if (request === undefined) {
    writeSync(2, "internal-unpack is an internal command that only the agent may run\n");
    return 2;
  }
  const report = await unpackReporting(request);
  writeSync(1, `${JSON.stringify(report)}\n`);
  return report.outcome === "done" ? 0 : 1;
}

async function unpackReporting(request: UnpackRequest): Promise<UnpackReport> {
  try {
    return await unpackLayer(request);
  } catch (error) {
    if (error instanceof LowerLayersNeeded) return { outcome: "lower-layers-needed" };
    if (error instanceof ArchiveError)
      return {
        outcome: "bad-archive",
        entry: displayName(error.entry),
        detail: error.message,
      };
    if (error instanceof SystemCallError) {
      const { ENOSPC, EDQUOT } = constants.errno;
      if (error.errno === ENOSPC || error.errno === EDQUOT) return { outcome: "disk-full" };
    }
    return { outcome: "failed", detail: String(error) };
  }
}

async function unpackLayer(request: UnpackRequest): Promise<UnpackReport> {
  const libc = new FileSyscalls();
  libc.dieWithParent(constants.signals.SIGKILL);
  setPriority(niceness);
  process.umask(0);
  const blob = openSync(request.blobPath, "r");
  const flags = openFlags.directoryOnly | openFlags.pathOnly;
  const lowerRoots = request.lowerLayers?.map((path) => libc.openAt(-1, path, flags, 0));
  const lowerLayers = new LowerLayers(libc, lowerRoots);
  libc.changeRoot(request.directory);
  process.chdir("/");
  const root = libc.openAt(-1, "/", openFlags.directoryOnly | openFlags.closeOnExec, 0);
  // Default mode of the root, independent of the agent's umask. The archive may override it.
  libc.changeMode(root, ".", 0o755);
  const { bytesMax, entriesMax, emptiesDevices } = request;
  const limits = { bytesMax, entriesMax, emptiesDevices };
  const writer = new LayerWriter({ libc, lowerLayers }, root, limits);
  try {
    const actual = await readArchive(blob, writer, bytesMax);
    if (actual !== request.diffId) return { outcome: "digest-mismatch", actual };
    writer.finish();
    return {
      outcome: "done",
      bytes: writer.bytes,
      entries: writer.entries,
      dependsOnLower: lowerLayers.wasQueried,
      hidesLower: lowerLayers.isHidden,
    };
  } finally {
    writer.close();
    libc.close(root);
  }
}

/** Feeds the archive to `writer` and returns the digest of the uncompressed archive. */
async function readArchive(blob: number, writer: LayerWriter, bytesMax: number): Promise<string> {
  const hasher = new Bun.CryptoHasher("sha256");
  const reader = new TarReader(writer);
  const { before, after } = tarFraming(blob);
  for (const bytes of before) reader.push(bytes);
  let archiveBytes = 0;
  // Limit on the size of the tar stream, which stops an archive that consists of endless headers or padding.
  // The limit exceeds `bytesMax` to allow for the headers and padding of a normal archive.
  const archiveBytesMax = bytesMax * 2 + chunkBytes;
  for await (const chunk of decompress(blob)) {
    archiveBytes += chunk.length;
    if (archiveBytes > archiveBytesMax)
      throw new ArchiveError("", `more than ${bytesMax} bytes when unpacked`);
    hasher.update(chunk);
    reader.push(chunk);
  }
  for (const bytes of after) reader.push(bytes);
  reader.end();
  return `sha256:${hasher.digest("hex")}`;
}

/**
 * Returns the bytes that turn the layer of a WebAssembly artifact, which is a bare file, into an archive. The
 * content decides, not the media type, because layers are shared by the digest of their content.
 */
function tarFraming(blob: number): Readonly<Record<"before" | "after", readonly Uint8Array[]>> {
  const first = Buffer.alloc(wasmHeaderBytes);
  readSync(blob, first, 0, first.length, 0);
  if (wasmKindOf(first) === undefined) return { before: [], after: [] };
  const sizeBytes = fstatSync(blob).size;
  return {
    before: [tarHeader({ kind: "file", path: artifactPath.slice(1), mode: 0o755, sizeBytes })],
    after: [tarPadding(sizeBytes), tarEnd],
  };
}

/**
 * Detects the compression from the magic bytes, because registries serve layers with the wrong media type.
 */
async function* decompress(blob: number): AsyncGenerator<Uint8Array> {
  const first = Buffer.alloc(magicByteCount);
  readSync(blob, first, 0, first.length, 0);
  const packing = compressionOf(first);
  if (packing !== undefined && packing !== "gzip" && packing !== "zstd")
    throw new ArchiveError("", `it is compressed with ${packing}, but layers must use gzip or zstd`);
  const source = createReadStream("", {
    fd: blob,
    start: 0,
    highWaterMark: chunkBytes,
  });
  const create = packing === "gzip" ? createGunzip : createZstdDecompress;
  const decoder = packing === undefined ? undefined : create({ chunkSize: chunkBytes });
  let readError: Error | undefined;
  source.on("error", (error) => {
    readError = error;
    decoder?.destroy(error);
  });
  try {
    const stream: Readable = decoder === undefined ? source : source.pipe(decoder);
    for await (const chunk of stream) {
      if (!(chunk instanceof Uint8Array)) throw new TypeError("bytes expected");
      yield chunk;
    }
  } catch (error) {
    // The blob's digest has been verified, so a decompression error means that the image itself is corrupt.
    if (readError !== undefined || decoder?.errored !== error) throw error;
    throw new ArchiveError("", `decompression failed: ${String(error)}`);
  }
}
