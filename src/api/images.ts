/** The API for the images of one node. */
import type {
  Image,
  ImageDetails,
  ImageSummary,
  PruneReport,
  PullProgress,
  StoredImage,
} from "../model/images/image.ts";
import type { BlobId } from "../model/images/partial-archive.ts";
import type { PullPolicy } from "../model/deployment/spec.ts";
import type { ImageDistribution, LoadedImage } from "../model/images/loaded-image.ts";

/** An event of a long-running image operation: a progress report, or a finished image. Only a load reports `distribution`. */
export type ImageEvent =
  | { readonly kind: "progress"; readonly progress: PullProgress }
  | { readonly kind: "done"; readonly image: Image; readonly distribution?: ImageDistribution };

export interface PruneOptions {
  readonly all: boolean;
  /** Also removes the loaded images that no version of a deployment needs, from the whole fleet. */
  readonly loaded?: boolean;
}

export interface LoadOptions {
  readonly name?: string;
  /** The namespace that may use the images, or `*` for all. The default is `default`, but a build must name one. */
  readonly namespace?: string;
  /** Loads the images for this node alone. */
  readonly local?: boolean;
  /** The caller pins the images in its own deployments. Other deployments keep their images. */
  readonly build?: boolean;
}

/**
 * The methods act on the node that receives the request, and reject with ProblemError. `load` acts on the
 * fleet, and so do `remove` and `pull` for a loaded tag.
 */
export interface ImagesApi {
  list(): Promise<readonly StoredImage[]>;
  /** Lists the images that were loaded for the fleet. With `namespaces`, omits those of other namespaces. */
  loaded(namespaces?: readonly string[]): Promise<readonly LoadedImage[]>;
  inspect(reference: string): Promise<ImageDetails>;
  /**
   * Queries the registry if this node does not have the image. With `namespaces`, ignores the private and loaded images of
   * other namespaces.
   */
  summary(reference: string, namespaces?: readonly string[]): Promise<ImageSummary>;
  /**
   * Pulls an image and streams the progress. The last event is `done`. Closing the generator early cancels
   * the pull.
   */
  pull(reference: string, options: { readonly pull: PullPolicy }): AsyncGenerator<ImageEvent>;
  remove(reference: string): Promise<PruneReport>;
  prune(options: PruneOptions): Promise<PruneReport>;
  /** Returns the digests of the blobs that an archive must not omit. `image` is a hint where to search. */
  missingBlobs(blobs: readonly BlobId[], image?: string): Promise<readonly string[]>;
  /** Imports the images of the archive at `path` on the node. Yields one `done` per image. */
  load(path: string, options: LoadOptions): AsyncGenerator<ImageEvent>;
  /** Streams an archive of the images. */
  save(references: readonly string[]): AsyncGenerator<Uint8Array>;
  push(reference: string, destination: string): AsyncGenerator<ImageEvent>;
}
