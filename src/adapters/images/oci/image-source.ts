/** Interfaces for sources of manifests and blobs: a registry, its mirrors, or a local archive. */
import type { Descriptor } from "./manifest.ts";
import type { ImageReference } from "./reference.ts";

/** The destination of a blob download. The source does not verify the bytes. */
export interface BlobSink {
  /** Bytes received so far. An interrupted transfer resumes at this offset. */
  readonly received: number;
  /** Discards all received bytes, to restart the transfer. */
  restart(): Promise<void>;
  write(chunk: Uint8Array): Promise<void>;
}

/** A source that streams manifests and blobs to the caller. Its methods reject with ImageError. */
export interface ImageSource {
  /** Returns a manifest or index by tag or digest, with the digest of the received bytes. */
  manifest(
    reference: ImageReference,
    version: string,
    signal: AbortSignal,
  ): Promise<{ readonly bytes: Uint8Array; readonly digest: string }>;
  /** Writes a blob to `sink`, up to the size in its descriptor. */
  blob(reference: ImageReference, descriptor: Descriptor, sink: BlobSink, signal: AbortSignal): Promise<void>;
}

/**
 * The source that a pull uses. Blobs are delivered as files, so their bytes need not pass through the caller.
 * Rejects with ImageError.
 */
export interface ImageFiles {
  /** Present if the source may have only some of the manifests that an index lists. */
  hasManifest?(digest: string, signal: AbortSignal): Promise<boolean>;
  manifest(
    reference: ImageReference,
    version: string,
    signal: AbortSignal,
  ): Promise<{ readonly bytes: Uint8Array; readonly digest: string }>;
  /**
   * Writes the blob to `path`, synced and verified against the descriptor. A failure may leave a partial
   * file.
   */
  blob(
    reference: ImageReference,
    descriptor: Descriptor,
    path: string,
    options: TransferOptions,
  ): Promise<void>;
}

export interface TransferOptions {
  readonly signal: AbortSignal;
  /** Called with the bytes received since the last call; negative when a transfer restarts. */
  readonly onBytes: (bytes: number) => void;
}
