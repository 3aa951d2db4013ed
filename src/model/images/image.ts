/** Images in a node's image store. */
import type { HealthCheck } from "../container/health-check.ts";

/** The image's runtime defaults (image-spec config). */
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
  /** The image's `VOLUME` directories, or undefined if it has none. */
  readonly volumes?: readonly string[];
  /** Set if the image's platform is WebAssembly. */
  readonly isWasm?: boolean;
}

export interface Image {
  /** The namespaces whose logins pulled the image, or that it was loaded for. If undefined, all may run it. */
  readonly namespaces?: readonly string[];
  /** The reference as the user wrote it. */
  readonly reference: string;
  /** `sha256:...` of the platform's manifest. */
  readonly digest: string;
  /** Absolute directories of the unpacked layers, lowest first. */
  readonly layers: readonly string[];
  /**
   * Host paths that are mounted read-only on top of the layers. Only the image that a node builds from its
   * Muster executable (own-image.ts) has any.
   */
  readonly machineFiles?: readonly { readonly source: string; readonly target: string }[];
  readonly config: ImageConfig;
  /** The size in a registry: the configuration plus the compressed layers. */
  readonly sizeBytes: number;
}

/** An image as the node's image store keeps it. */
export interface StoredImage extends Image {
  /** Wall-clock time in milliseconds since the Unix epoch, or 0 if unknown. */
  readonly pulledAtMs: number;
  readonly isInUse: boolean;
  /** Whether the image's name now refers to another image, so that this image can only be found by digest. */
  readonly isReplaced: boolean;
  /** The node got the image to be ready for a failover (image-copies.ts). */
  readonly isStandby?: true;
}

export interface ImageLayer {
  /** Digest of the compressed layer, as stored in registries. */
  readonly digest: string;
  /** Digest of the uncompressed layer. */
  readonly diffId: string;
  readonly sizeBytes: number;
}

/** The full metadata of an image. */
export interface ImageDetails extends StoredImage {
  /** The digest of the image's configuration, which Docker calls the image ID. */
  readonly id?: string;
  /** Such as `linux/amd64`. */
  readonly platform: string;
  /** An RFC 3339 timestamp, or undefined if the image has none. */
  readonly created?: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Such as `80/tcp`. */
  readonly exposedPorts: readonly string[];
  /** Undefined if the image has no health check, as is usual for images built in OCI format. */
  readonly healthCheck?: HealthCheck;
  readonly layerDetails: readonly ImageLayer[];
}

/** The parts of an image's configuration that an apply needs. */
export interface ImageSummary extends Pick<ImageDetails, "exposedPorts"> {
  /** The `VOLUME` paths, absolute and normalized. Undefined if an outdated node has read the image. */
  readonly volumes?: readonly string[];
}

export function imageSummaryOf({
  exposedPorts,
  config,
}: Pick<ImageDetails, "exposedPorts" | "config">): ImageSummary {
  return { exposedPorts, volumes: volumePathsOf(config) };
}

/** Returns the `VOLUME` paths, absolute and normalized. */
export function volumePathsOf({ volumes = [] }: ImageConfig): readonly string[] {
  return volumes.map((path) => {
    const parts: string[] = [];
    for (const part of path.split("/"))
      if (part === "..") parts.pop();
      else if (part !== "" && part !== ".") parts.push(part);
    return `/${parts.join("/")}`;
  });
}

export interface PullProgress {
  readonly bytes: number;
  readonly bytesTotal: number;
  readonly layersDone: number;
  readonly layersTotal: number;
  /**
   * Set while a load does not unpack layers. The node is `fetching` omitted layers from other nodes, or is
   * `copying` the image to `nodes`.
   */
  readonly stage?: "fetching" | "copying";
  readonly nodes?: readonly string[];
}

export interface PruneReport {
  /** References of the removed images. */
  readonly images: readonly string[];
  /** The disk space that was freed. */
  readonly bytes: number;
}
