/**
 * Images on this node: pulled from registries, verified, unpacked into layers that every runtime can
 * mount. Nothing is visible before its digest is proven, and a crash in mid-pull leaves nothing half visible.
 *
 * Life cycle of an image: `ensure` or `load` brings it, its name moves on when the registry gives that name to
 * another one (the old one stays under its digest until it is pruned), `remove` and `prune` take it away. What
 * `protect` names is never taken. `find`, `ensure` and `inspect` always have `ownImage`; no list has it, and nothing removes it.
 */
import type { Image, StoredImage, ImageDetails, PullProgress, PruneReport } from "../model/images/image.ts";
import type { Pin } from "../model/images/pin.ts";
import type { PullPolicy } from "../model/spec.ts";

/** Images that must stay: by reference as users write them, or by digest. */
export interface ImageUse {
  readonly references: Iterable<string>;
  readonly digests: Iterable<string>;
  /** References of what may be needed again: no `prune` takes it, but `remove` does, and a full disk last of all. */
  readonly kept?: Iterable<string>;
}

export interface ImageStore {
  /** The image if it is here, without asking anybody. */
  find(reference: string): Promise<Image | undefined>;
  /**
   * The image, pulled first as `pull` says (default `missing`). With `always` the registry is asked which
   * digest the reference stands for; when that one is here nothing is pulled. With `never` nobody is asked: `not-here`.
   * With `digest` that image of the repository, which gets the name only while the registry gives it that name.
   * Two pulls of one reference at a time are one. Rejects with ImageError.
   */
  ensure(
    reference: string,
    options: {
      readonly signal: AbortSignal;
      readonly pull?: PullPolicy;
      readonly digest?: string;
      readonly onProgress?: (progress: PullProgress) => void;
    },
  ): Promise<Image>;
  /** Of the image with this digest of its own that came under a tag; undefined when it is not here. */
  pinOf(tag: string, digest: string): Promise<Pin | undefined>;
  /** What the registry says that a tag stands for now. Brings nothing. Rejects with ImageError. */
  digestOf(tag: string, signal: AbortSignal): Promise<string>;
  /** Returns the ports of `EXPOSE`, such as `80/tcp`: of the image here, or else from its registry. Brings no layer. Rejects with ImageError. */
  exposedPortsOf(reference: string, signal: AbortSignal): Promise<readonly string[]>;
  list(): Promise<readonly StoredImage[]>;
  /** Rejects with ImageError `not-here`. */
  inspect(reference: string): Promise<ImageDetails>;
  /** Says what must stay; called by the node once, before anything is removed. Without it nothing is in use. */
  protect(inUse: () => ImageUse): void;
  /** In a layer that is unpacked while `isSo`, devices become empty files, except those that every account may open. */
  emptyDevicesWhile(isSo: () => boolean): void;
  /** Takes the name away, and with its last name the image. Rejects with ImageError `not-here` or `in-use`. */
  remove(reference: string): Promise<PruneReport>;
  /** Removes what no name leads to; with `all` every image that is not in use. What is being pulled stays. */
  prune(options: { readonly all: boolean }): Promise<PruneReport>;
}

/** Images in and out of this node other than by a pull. Rejects with ImageError. */
export interface ImageExchange {
  /**
   * Takes the images of an archive on this machine: an OCI layout, as a directory or a tar file, or what
   * `docker save` writes; tar files may be compressed by gzip, zstd, xz or bzip2.
   * `name` names what the archive leaves nameless.
   */
  load(
    path: string,
    options: {
      readonly signal: AbortSignal;
      readonly name?: string;
      readonly onProgress?: (progress: PullProgress) => void;
    },
  ): Promise<readonly Image[]>;
  /** An archive of images that are here, in pieces as they are asked for: an OCI layout that `docker load` reads, too. */
  save(references: readonly string[], options: { readonly signal: AbortSignal }): AsyncGenerator<Uint8Array>;
  /** Sends an image to the registry that `destination` names, under that name; blobs that are there are not sent. */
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
  /** Not on this node, and nobody was to be asked for it. */
  | { readonly code: "not-here"; readonly reference: string }
  | { readonly code: "in-use"; readonly reference: string }
  | { readonly code: "unauthorized"; readonly reference: string }
  | {
      readonly code: "registry-unreachable";
      readonly registry: string;
      readonly detail: string;
    }
  /** It is there, and wants to be asked less. */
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
