/**
 * The port for host storage that containers mount, mainly the volume directories that the node manages for
 * deployments. A volume survives replicas, agent restarts, power loss and the deletion of its deployment, and
 * stays on this node until it is explicitly removed.
 *
 * `directory` is idempotent, and several replicas may call it concurrently for one volume. The caller may
 * write to the returned path, which no host user except root can reach. The volume store records which
 * replica used a deployment's volumes and when, so that each replica can find its data again. Methods reject
 * with VolumeError.
 */
import type { DeploymentId, PromiseId } from "../model/ids.ts";

/** The owner of a set of volumes. A later deployment with the same name gets the same volumes. */
export interface VolumeOwner {
  /** The deployment's ID or, for a shared volume, the volume's own ID from `volumeIdOf`. */
  readonly deployment: DeploymentId;
  readonly namespace: string;
  /** The deployment's name. Undefined for a volume that the namespace's deployments share. */
  readonly name?: string;
}

/** The replica that requests a volume. */
export interface VolumeUser {
  readonly replica: number;
  readonly promise: PromiseId;
  /** An import, a clone or a restore has created the volumes for this replica, which has not requested them yet. */
  readonly isExpected?: true;
  /** Wall-clock time in milliseconds since the Unix epoch. */
  readonly atMs: number;
}

/**
 * The time at which a replica's latest promise first used its volumes on this node. Comparing the times shows
 * which of two nodes has the newer data. A restart of the same promise after a crash or power loss does not
 * update the time, because another node may have written newer data in the meantime.
 */
export interface VolumeUse {
  /** Undefined if the volumes were created by a release that did not record which replica used them. */
  readonly replica?: number;
  /** Wall-clock time in milliseconds since the Unix epoch. */
  readonly atMs: number;
}

export interface OwnedData {
  readonly owner: VolumeOwner;
  /** Never empty. */
  readonly uses: readonly VolumeUse[];
  readonly volumes: readonly string[];
}

export interface StoredVolume {
  readonly owner: VolumeOwner;
  readonly volume: string;
  /** Disk usage in bytes. Absent if measuring takes too long. */
  readonly bytes?: number;
  /**
   * The time of the last `release`, in milliseconds since the Unix epoch. If there was no `release`, the last
   * time that a replica requested any of the deployment's volumes.
   */
  readonly usedAtMs: number;
  /** All recorded users of the owner's volumes have `isExpected`. */
  readonly isNeverUsed?: true;
}

export interface VolumeStore {
  /**
   * Returns the absolute path of a volume's directory, which is created empty on first use. `sinceMs` is when
   * the promise in `user` first used the deployment's volumes.
   */
  directory(
    owner: VolumeOwner,
    volume: string,
    user: VolumeUser,
  ): Promise<{ readonly path: string; readonly sinceMs: number }>;
  /** Records that a container has stopped using the volume. Affects only `usedAtMs`. Never rejects. */
  release(deployment: DeploymentId, volume: string, atMs: number): Promise<void>;
  list(): Promise<readonly StoredVolume[]>;
  /** Returns the owners of all volumes on this node. Fast regardless of volume size. */
  owners(): Promise<readonly OwnedData[]>;
  /**
   * Maps `DEPLOYMENT/VOLUME` of each existing volume to the same kind of key for its directory. The two differ
   * after `share`.
   */
  directoryKeys(): Promise<ReadonlyMap<string, string>>;
  /**
   * Converts a deployment's own volume into the shared volume with the same name. Returns false if the
   * deployment has no such volume or the shared volume already exists. The deployment still finds the volume
   * through `directory`, and open files remain valid.
   */
  share(deployment: DeploymentId, volume: string, owner: VolumeOwner): Promise<boolean>;
  /**
   * Returns the first of these host paths that is missing or unresponsive, as a network file system can be.
   * Undefined if all are available.
   */
  firstMissingPath(paths: readonly string[]): Promise<string | undefined>;
  /**
   * Deletes a volume and its content. Returns false if the volume does not exist. No container may be using
   * the volume.
   */
  remove(deployment: DeploymentId, volume: string): Promise<boolean>;
}

export type VolumeErrorInfo =
  /** The name is not a valid directory name. */
  | { readonly code: "bad-volume"; readonly volume: string }
  /** The volume is shared within a namespace, and is stored on another node. */
  | { readonly code: "elsewhere"; readonly volume: string }
  /** The archive of an import is invalid or incomplete. The message is the reason. */
  | { readonly code: "bad-archive" }
  | { readonly code: "failed"; readonly volume: string; readonly detail: string };

export class VolumeError extends Error {
  override readonly name = "VolumeError";
  readonly info: VolumeErrorInfo;
  constructor(message: string, info: VolumeErrorInfo, options?: { cause?: unknown }) {
    super(message, options);
    this.info = info;
  }
}
