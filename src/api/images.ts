/** The API for the images of one node. */
import type { Image, ImageDetails, PruneReport, PullProgress, StoredImage } from "../model/images/image.ts";
import type { PullPolicy } from "../model/spec.ts";

/** One step of work that is watched: how far it is, and each image as it is done. */
export type ImageEvent =
  | { readonly kind: "progress"; readonly progress: PullProgress }
  | { readonly kind: "done"; readonly image: Image };

/** Rejects with ProblemError throughout. It concerns the node that is asked, never another one. */
export interface ImagesApi {
  list(): Promise<readonly StoredImage[]>;
  inspect(reference: string): Promise<ImageDetails>;
  /** Returns the ports of `EXPOSE`, from the registry if the image is not here. */
  exposedPorts(reference: string): Promise<readonly string[]>;
  /** Ends with `done`; leaving it early gives the pull up. */
  pull(reference: string, options: { readonly pull: PullPolicy }): AsyncGenerator<ImageEvent>;
  remove(reference: string): Promise<PruneReport>;
  prune(options: { readonly all: boolean }): Promise<PruneReport>;
  /** Takes the images of an archive that the node can see at `path`; one `done` for each. */
  load(path: string, options: { readonly name?: string }): AsyncGenerator<ImageEvent>;
  /** An archive as its pieces. */
  save(references: readonly string[]): AsyncGenerator<Uint8Array>;
  push(reference: string, destination: string): AsyncGenerator<ImageEvent>;
}
