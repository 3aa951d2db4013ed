/**
 * Opens an image archive: a directory, a tar file, a compressed tar file, or a WebAssembly file. A compressed
 * archive is decompressed to a temporary file, which is deleted on close.
 */
import { createReadStream, createWriteStream } from "node:fs";
import { open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { Transform, type TransformCallback } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { isErrno } from "../../../../linux/files.ts";
import { ImageError } from "../../../../ports/image-store.ts";
import { diskFull, isDiskFull } from "../layers/layer-store.ts";
import { magicByteCount, type Compression, compressionOf } from "../../../../model/images/compression.ts";
import { wasmHeaderBytes, wasmKindOf } from "../../../../model/images/wasm.ts";
import { errorCode } from "../../../../model/error-message.ts";
import { type ArchiveFiles, DirectoryFiles, TarFiles } from "./archive-files.ts";
import { wasmLayout } from "./wasm-file.ts";

/**
 * Opens the archive at `path`, using `staging` for the temporary file. `bytesMax` limits the decompressed
 * size. Rejects with ImageError `bad-archive` or `disk-full`.
 */
export async function openArchive(
  path: string,
  staging: string,
  bytesMax: number,
  signal: AbortSignal,
): Promise<ArchiveFiles> {
  const status = await stat(path).catch((error: unknown) => {
    const isAbsent = isErrno(error, "ENOENT");
    throw notAnArchive(path, isAbsent ? "there is no such file" : String(error));
  });
  if (status.isDirectory()) return new DirectoryFiles(path);
  // Refuse pipes and devices, because reading an archive requires seeking.
  if (!status.isFile()) throw notAnArchive(path, "it is neither a file nor a directory");
  const first = await firstBytes(path);
  const wasmKind = wasmKindOf(first);
  if (wasmKind !== undefined) return wasmLayout(path, wasmKind, signal);
  const packing = compressionOf(first);
  if (packing === undefined) return TarFiles.open(path);
  const plain = join(staging, `${Bun.randomUUIDv7()}.tar`);
  try {
    const target = createWriteStream(plain, { mode: 0o600, flags: "wx" });
    const bound = new SizeLimit(path, bytesMax);
    const decoder = decoderOf(packing);
    await (decoder === undefined
      ? pipeline(decompressExternally(packing, path), bound, target, { signal })
      : pipeline(createReadStream(path), decoder, bound, target, { signal }));
    const files = await TarFiles.open(plain);
    return {
      size: (name) => files.size(name),
      read: (name, offset, length) => files.read(name, offset, length),
      close: async () => {
        await files.close();
        await rm(plain, { force: true });
      },
    };
  } catch (error) {
    await rm(plain, { force: true });
    if (isDiskFull(error)) throw diskFull(staging);
    const code = errorCode(error) ?? "";
    if (/^(Z_|ERR_ZSTD|ZSTD)/.test(code)) throw notAnArchive(path, `decompression failed: ${code}`);
    throw error;
  }
}

async function firstBytes(path: string): Promise<Buffer> {
  const file = await open(path, "r");
  try {
    const first = Buffer.alloc(Math.max(magicByteCount, wasmHeaderBytes));
    await file.read(first, 0, first.length, 0);
    return first;
  } finally {
    await file.close();
  }
}

function decoderOf(packing: Compression): Transform | undefined {
  if (packing === "gzip") return createGunzip();
  return packing === "zstd" ? createZstdDecompress() : undefined;
}

/** Decompresses with the external `xz` or `bzip2` program, as Docker does for xz. */
async function* decompressExternally(packing: Compression, path: string): AsyncGenerator<Uint8Array> {
  if (packing !== "xz" && packing !== "bzip2")
    throw notAnArchive(path, `it is compressed with ${packing}, which is not supported: decompress it first`);
  if (Bun.which(packing) === null)
    throw notAnArchive(
      path,
      `it is compressed with ${packing}, which is not installed on this machine: decompress it first`,
    );
  const child = Bun.spawn([packing, "-dc"], { stdin: Bun.file(path), stdout: "pipe", stderr: "pipe" });
  try {
    yield* child.stdout;
    const stderr = await child.stderr.text();
    if ((await child.exited) !== 0) throw notAnArchive(path, `decompression failed: ${stderr.trim()}`);
  } finally {
    child.kill("SIGKILL");
    await child.exited;
  }
}

/** A pass-through stream that fails after `bytesMax` bytes. */
class SizeLimit extends Transform {
  readonly #path: string;
  #left: number;

  constructor(path: string, bytesMax: number) {
    super();
    this.#path = path;
    this.#left = bytesMax;
  }

  override _transform(chunk: Uint8Array, _encoding: string, done: TransformCallback): void {
    this.#left -= chunk.length;
    if (this.#left < 0) done(notAnArchive(this.#path, "its decompressed size exceeds the limit"));
    else done(null, chunk);
  }
}

export function notAnArchive(path: string, detail: string): ImageError {
  return new ImageError(`${path} is not a valid image archive: ${detail}`, {
    code: "bad-archive",
    layer: path,
    entry: "",
    detail,
  });
}
