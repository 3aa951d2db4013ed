/** Writes a blob to a file while hashing it, and rejects content that does not match the descriptor. */
import { type FileHandle, open } from "node:fs/promises";
import { digestMismatch } from "./digest.ts";
import type { BlobSink, ImageFiles, ImageSource } from "./image-source.ts";
import type { Descriptor } from "./manifest.ts";

const readBytes = 256 * 1024;

/**
 * Calls `fill` to write `path`, after the bytes that the file already has. On success the file is complete
 * and synced; a failure may leave a partial file.
 */
export async function writeBlob(
  path: string,
  descriptor: Descriptor,
  fill: (sink: BlobSink) => Promise<void>,
  onBytes: (bytes: number) => void = () => {},
): Promise<void> {
  // The file must exist. The registry process of a killed agent would otherwise create it after the next
  // agent's cleanup.
  const file = await open(path, "r+");
  try {
    const writer = new BlobWriter(file, onBytes);
    await writer.resume();
    await fill(writer);
    const actual = writer.digest();
    if (actual !== descriptor.digest || writer.received !== descriptor.size)
      throw digestMismatch(descriptor.digest, `${actual} (${writer.received} of ${descriptor.size} bytes)`);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Adapts an `ImageSource` so that it writes blobs to files. */
export function asFiles(source: ImageSource): ImageFiles {
  return {
    manifest: (reference, version, signal) => source.manifest(reference, version, signal),
    blob: (reference, descriptor, path, { signal, onBytes }) =>
      writeBlob(path, descriptor, (sink) => source.blob(reference, descriptor, sink, signal), onBytes),
  };
}

export class BlobWriter implements BlobSink {
  readonly #file: FileHandle;
  readonly #onBytes: (bytes: number) => void;
  #hasher = new Bun.CryptoHasher("sha256");
  #received = 0;

  constructor(file: FileHandle, onBytes: (bytes: number) => void) {
    this.#file = file;
    this.#onBytes = onBytes;
  }

  get received(): number {
    return this.#received;
  }

  /** Hashes the file's existing content, and continues after it. */
  async resume(): Promise<void> {
    const buffer = Buffer.allocUnsafe(readBytes);
    for (;;) {
      const { bytesRead } = await this.#file.read(buffer, 0, buffer.length, this.#received);
      if (bytesRead === 0) return;
      this.#hasher.update(buffer.subarray(0, bytesRead));
      this.#received += bytesRead;
    }
  }

  async restart(): Promise<void> {
    this.#onBytes(-this.#received);
    this.#received = 0;
    this.#hasher = new Bun.CryptoHasher("sha256");
    await this.#file.truncate(0);
  }

  async write(chunk: Uint8Array): Promise<void> {
    this.#hasher.update(chunk);
    let written = 0;
    while (written < chunk.length) {
      const { bytesWritten } = await this.#file.write(
        chunk,
        written,
        chunk.length - written,
        this.#received + written,
      );
      written += bytesWritten;
    }
    this.#received += chunk.length;
    this.#onBytes(chunk.length);
  }

  digest(): string {
    return `sha256:${this.#hasher.digest("hex")}`;
  }
}
