/** Images that a user has loaded from an archive for the whole fleet. */
import type { Image } from "./image.ts";

/** The number of nodes that keep a copy of a loaded image. */
export const imageHolderCount = 3;

/** The architecture of an image that runs on every node. */
export const wasmArchitecture = "wasm";

export interface TagLoad {
  /** The namespaces that may use the load, or `*`. Absent while a machine has protocol 6: all may use it. */
  readonly namespaces?: readonly string[];
  readonly digest: string;
  /** The wall-clock time of the last `image load`, or 0 if only `apply --build` has loaded the image. */
  readonly loadedAtMs: number;
}

/** The image that a loaded tag refers to on one CPU architecture, in some namespaces. */
export interface LoadedImage extends Pick<Image, "reference" | "digest" | "sizeBytes" | "namespaces"> {
  readonly architecture: string;
  /**
   * The digest of the tag's last load on any architecture. Absent after a build, and on a node that has since
   * loaded the tag for itself alone.
   */
  readonly pinDigest?: string;
  /** The tag's loads on all architectures and in all namespaces, newest first. */
  readonly loads?: readonly TagLoad[];
  /** The wall-clock time of the last load of this image. */
  readonly loadedAtMs: number;
  /** The names of the live nodes that keep a copy. */
  readonly nodes: readonly string[];
}

/** The location of an image after a load. */
export interface ImageDistribution {
  /** True if other nodes do not fetch the image. */
  readonly isLocal: boolean;
  /** The names of the nodes that have confirmed a copy. */
  readonly nodes: readonly string[];
  /** Reasons why the image is local, has too few copies, or cannot run on some nodes. */
  readonly warnings: readonly string[];
}
