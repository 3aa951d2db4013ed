/**
 * The port for this node's images. Images are pulled from registries, verified, and unpacked into layers that
 * any runtime can mount. No content is visible before its digest has been verified, and a crash during a pull
 * leaves no partial image.
 *
 * `ensure` and `load` add an image. If the registry moves a tag to another image, the old image stays under
 * its digest until it is pruned. `remove` and `prune` delete images, except the images that the callback of
 * `protect` lists.
 *
 * The built-in image that contains the Muster binary (`ownImage`) is always available to `find`, `ensure` and
 * `inspect`, and is never listed or removed.
 */
import type {
  Image,
  StoredImage,
  ImageDetails,
  ImageSummary,
  PullProgress,
  PruneReport,
} from "../model/images/image.ts";
import type { NodeId } from "../model/ids.ts";
import type { BlobId } from "../model/images/partial-archive.ts";
import type { Pin } from "../model/images/pin.ts";
import type { PullPolicy } from "../model/deployment/spec.ts";
import type { PullAccess } from "../model/images/pull-access.ts";

/** The images that must not be removed, by user-written reference or by digest. */
export interface ImageUse {
  readonly references: Iterable<string>;
  readonly digests: Iterable<string>;
  /**
   * References to images that may be needed again, such as for a rollback. `prune` keeps these images, but
   * `remove` can delete them. The cleanup of a full disk deletes them only as a last resort.
   */
  readonly kept?: Iterable<string>;
}

export interface PeerSource {
  readonly nodes: readonly NodeId[];
  readonly isTagged: boolean;
  /** The namespaces that may use the copy. By default all may use a pulled image, and none a loaded one. */
  readonly namespaces?: readonly string[] | undefined;
  /** The nodes have pulled the image from a registry, and offer these manifests. Protocol 6 names none. */
  readonly pulled?: { readonly manifests?: readonly string[] };
}

/** Returns the namespaces for which the fleet has loaded `NAME@DIGEST`, or undefined if it has no such load. */
export type LoadedFor = (reference: string) => readonly string[] | undefined;

export interface ImageStore {
  /** Returns the local image, if any. Never contacts a registry. */
  find(reference: string): Promise<Image | undefined>;
  /**
   * Returns the image, pulling it according to `pull` (default `missing`). With `always`, resolves the
   * reference at the registry and pulls only if that digest is missing. With `never`, a missing image fails
   * with `not-here`.
   *
   * With `digest`, returns the image with that digest from the reference's repository. The image gets the
   * reference's tag only if the registry's tag still points to that digest. Concurrent pulls of one reference
   * are merged. Rejects with ImageError.
   *
   * With `digest` and `from`, copies the image from other nodes, and contacts no registry. The copy has the
   * origin `node` unless `from.pulled` is set, and gets the reference's tag if `from.isTagged` is set.
   *
   * With `isStandby`, a new image is a standby copy, which `evictStandby` may remove. With `digest` it gets no tag.
   * A standby copy displaces only unused images of registries, and must fit below the low watermark.
   *
   * With `access`, tries its matching logins before the node's own. An image that one of them pulled counts as
   * missing for other namespaces, until the registry has granted it to them too.
   */
  ensure(
    reference: string,
    options: {
      readonly signal: AbortSignal;
      readonly pull?: PullPolicy;
      readonly digest?: string;
      readonly access?: PullAccess | undefined;
      readonly from?: PeerSource;
      readonly isStandby?: boolean | undefined;
      readonly onProgress?: (progress: PullProgress) => void;
    },
  ): Promise<Image>;
  /**
   * Returns the pin of the local image that has this digest and was pulled under `tag`, or undefined if there
   * is none.
   */
  pinOf(tag: string, digest: string): Promise<Pin | undefined>;
  /** Resolves a tag to its current digest at the registry, without pulling. Rejects with ImageError. */
  digestOf(tag: string, signal: AbortSignal, access?: PullAccess): Promise<string>;
  /**
   * Reads the local image, or else the registry. Downloads no layers. Rejects with ImageError.
   * With `namespaces`, a local image that is private to other namespaces counts as absent.
   */
  summaryOf(reference: string, signal: AbortSignal, namespaces?: readonly string[]): Promise<ImageSummary>;
  list(): Promise<readonly StoredImage[]>;
  /** Returns the details of a local image. Rejects with ImageError `not-here` if it is missing. */
  inspect(reference: string): Promise<ImageDetails>;
  /**
   * Registers the callback that lists the images in use. The node calls this once, before any removal. Until
   * then, no image counts as in use.
   */
  protect(inUse: () => ImageUse): void;
  /** Registers the callback that adds to the images' `namespaces`. */
  grantLoads(loadedFor: LoadedFor): void;
  /**
   * While the callback returns true, device nodes in newly unpacked layers are replaced with empty files,
   * except for devices that any user may open. The replacement keeps users without the operator role from
   * reaching host devices through an image.
   */
  emptyDevicesWhile(isEnabled: () => boolean): void;
  /**
   * Removes one name of an image. The image itself is removed with its last name. Rejects with ImageError
   * `not-here` or `in-use`.
   */
  remove(reference: string): Promise<PruneReport>;
  /** Removes untagged images, or with `all` every unused image. Images that are being pulled are kept. */
  prune(options: { readonly all: boolean }): Promise<PruneReport>;
  /**
   * Removes standby copies that no replica needs, if the disk is above the high watermark. Resolves with
   * whether any standby copy is left.
   */
  evictStandby(): Promise<boolean>;
  /**
   * Gives the store access to the blobs of other nodes, and returns the blobs that this node serves. The node
   * calls this once, before any pull. A store without blobs omits this method.
   */
  share?(peers: BlobPeers): LocalBlobs;
}

export interface BlobRange {
  readonly digest: string;
  readonly offset: number;
  readonly length: number;
  /** Set for a pull from a registry: the blob must be of one of these repositories or namespaces, or public for `*`. */
  readonly scopes?: readonly string[];
}

/** A blob that the store is downloading. Other nodes can already read its first `received` bytes. */
export interface PartialBlob {
  readonly digest: string;
  readonly size: number;
  /** The registry in the image's reference. */
  readonly registry: string;
  /** See `BlobRange.scopes`. */
  readonly scopes: readonly string[];
  readonly received: number;
  append(chunk: Uint8Array): Promise<void>;
  /** Completes the blob. If the appended bytes have another digest, discards them and returns false. */
  verify(): Promise<boolean>;
  /** Completes and verifies the blob with the remaining bytes from the registry or its mirrors. */
  finishFromRegistry(onBytes: (bytes: number) => void): Promise<void>;
  /** Downloads from the registry and discards the bytes, to measure its speed. Rejects when `until` aborts. */
  sampleRegistry(onBytes: (bytes: number) => void, until: AbortSignal): Promise<void>;
}

export interface LocalBlobs {
  /** Returns how many bytes of the blob this node has. */
  sizeOf(digest: string): Promise<number>;
  /** Yields as much of the range as this node has. The blob is not pruned during the read. */
  read(range: BlobRange): AsyncIterable<Uint8Array>;
}

/** The other nodes, as a source of blobs. The store verifies everything that they send. */
export interface BlobPeers {
  /** Completes a blob of a registry's image. The store runs at most one download per digest. */
  download(blob: PartialBlob, signal: AbortSignal): Promise<void>;
  /** Returns a reader for the blobs on `nodes`. `image` is the name for error messages. */
  holders(image: string, nodes: readonly NodeId[]): BlobHolders;
}

/** The nodes that have an image. `has` and `read` reject with ImageError `failed` if every node fails. */
export interface BlobHolders {
  /** Makes `read` begin with the node that sends this blob fastest. */
  preferFastest(blob: BlobId, signal: AbortSignal): Promise<void>;
  has(digest: string, signal: AbortSignal): Promise<boolean>;
  /**
   * Calls `receive` with one node's copy of a blob. Tries the next node if the transfer breaks, or if `receive`
   * rejects with ImageError `digest-mismatch`.
   */
  read<T>(
    digest: string,
    bytesMax: number,
    signal: AbortSignal,
    receive: (chunks: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T>;
}

/** An archive's image for a platform that this node cannot run. */
export interface ForeignImage {
  readonly reference: string;
  readonly digest: string;
  /** The message and platforms of the error `no-platform`. */
  readonly reason: string;
  readonly wanted: string;
  readonly offered: readonly string[];
}

export interface ArchiveOptions {
  readonly signal: AbortSignal;
  readonly name?: string;
  /** The namespaces that may use the images. The default is `allNamespaces`. */
  readonly namespaces?: readonly string[];
  /** The source of the blobs that a partial archive omits, and that this node lacks. */
  readonly omittedFrom?: BlobHolders;
  readonly onProgress?: (progress: PullProgress) => void;
  /**
   * Handles an image that would otherwise fail the load with `no-platform`. Until the callback returns, other
   * nodes can copy the image from this node. The result of the load omits the image.
   */
  readonly onForeign?: (image: ForeignImage) => Promise<void>;
}

/** Imports, exports and pushes images. All methods reject with ImageError. */
export interface ImageExchange {
  /**
   * Imports the images from an archive on this host: an OCI layout (a directory or a tar file), or the output
   * of `docker save`. Tar files may be compressed with gzip, zstd, xz or bzip2. `name` is given to an image
   * that has no name in the archive.
   */
  load(path: string, options: ArchiveOptions): Promise<readonly Image[]>;
  /**
   * Exports local images as an OCI layout archive that `docker load` also accepts. Chunks are produced on
   * demand.
   */
  save(references: readonly string[], options: { readonly signal: AbortSignal }): AsyncGenerator<Uint8Array>;
  /**
   * Pushes an image under the name `destination`, to the registry in that name. Skips blobs that the registry
   * already has.
   */
  push(
    reference: string,
    destination: string,
    options: { readonly signal: AbortSignal; readonly onProgress?: (progress: PullProgress) => void },
  ): Promise<Image>;
}

export type ImageErrorInfo =
  | {
      readonly code: "bad-reference";
      readonly reference: string;
      readonly detail: string;
    }
  | { readonly code: "not-found"; readonly reference: string }
  /** The image is not on this node, and pulling was not allowed. */
  | { readonly code: "not-here"; readonly reference: string }
  /** No node has a blob that a partial archive omits. */
  | { readonly code: "missing-layer" }
  | { readonly code: "in-use"; readonly reference: string }
  | { readonly code: "unauthorized"; readonly reference: string }
  | {
      readonly code: "registry-unreachable";
      readonly registry: string;
      readonly detail: string;
    }
  /** The registry is reachable, but is throttling requests. */
  | { readonly code: "rate-limited"; readonly registry: string; readonly detail: string }
  | {
      readonly code: "digest-mismatch";
      readonly expected: string;
      readonly actual: string;
    }
  | {
      readonly code: "bad-archive";
      readonly layer: string;
      readonly entry: string;
      readonly detail: string;
    }
  | {
      readonly code: "bad-manifest";
      readonly reference: string;
      readonly detail: string;
    }
  | {
      readonly code: "no-platform";
      readonly reference: string;
      readonly wanted: string;
      readonly offered: readonly string[];
    }
  | { readonly code: "plain-http"; readonly registry: string }
  | { readonly code: "disk-full"; readonly path: string }
  | { readonly code: "failed"; readonly detail: string };

export class ImageError extends Error {
  override readonly name = "ImageError";
  readonly info: ImageErrorInfo;
  constructor(message: string, info: ImageErrorInfo, options?: { cause?: unknown }) {
    super(message, options);
    this.info = info;
  }
}
