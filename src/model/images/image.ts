/** Images in a node's image store. */
import type { HealthCheck } from "../container/health-check.ts";

/** What the image says about how to run it (image-spec config). */
export interface ImageConfig {
  readonly entrypoint: readonly string[];
  readonly command: readonly string[];
  /** `NAME=value` lines. */
  readonly env: readonly string[];
  readonly workingDirectory: string;
  /** `uid[:gid]` or names, as in the image; empty for root. */
  readonly user: string;
  /** Such as SIGTERM; undefined means SIGTERM. */
  readonly stopSignal?: string;
  /** Directories that the program writes to; undefined when the image names none. */
  readonly volumes?: readonly string[];
}

export interface Image {
  /** As the user wrote it. */
  readonly reference: string;
  /** `sha256:...` of the platform's manifest. */
  readonly digest: string;
  /** Absolute directories of the unpacked layers, lowest first. */
  readonly layers: readonly string[];
  /** Paths of the machine that are mounted read-only on top of the layers; only the node's own image (own-image.ts) has any. */
  readonly machineFiles?: readonly { readonly source: string; readonly target: string }[];
  readonly config: ImageConfig;
  /** As a registry holds it: configuration and compressed layers. */
  readonly sizeBytes: number;
}

/** An image as the store keeps it. */
export interface StoredImage extends Image {
  /** Wall clock, milliseconds since 1970; 0 when unknown. */
  readonly pulledAtMs: number;
  readonly isInUse: boolean;
  /** Its name is another image's since; only its digest finds it. */
  readonly isReplaced: boolean;
}

export interface ImageLayer {
  /** Digest of the archive as registries hold it. */
  readonly digest: string;
  /** Digest of the archive when unpacked. */
  readonly diffId: string;
  readonly sizeBytes: number;
}

/** All that an image says of itself. */
export interface ImageDetails extends StoredImage {
  /** Such as `linux/amd64`. */
  readonly platform: string;
  /** RFC 3339; undefined when the image does not say. */
  readonly created?: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Such as `80/tcp`. */
  readonly exposedPorts: readonly string[];
  /** Undefined when it has none: those that are built as OCI images mostly do not. */
  readonly healthCheck?: HealthCheck;
  readonly layerDetails: readonly ImageLayer[];
}

export interface PullProgress {
  readonly bytes: number;
  readonly bytesTotal: number;
  readonly layersDone: number;
  readonly layersTotal: number;
}

export interface PruneReport {
  /** References of the images that are gone. */
  readonly images: readonly string[];
  /** What the file system gained. */
  readonly bytes: number;
}
