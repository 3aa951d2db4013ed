import type { DeploymentId } from "../../model/ids.ts";
import type { Snapshot } from "../../model/storage/snapshot.ts";
import type {
  OwnedData,
  StoredVolume,
  VolumeOwner,
  VolumeStore,
  VolumeUser,
} from "../../ports/volume-store.ts";
import type { IncomingCopy, OldCopy, OwnedVolume } from "../../ports/volume-copier.ts";
import { checkVolumePath, volumeFailure } from "./volume-name.ts";

/** File contents by name. */
export type MemoryFiles = Map<string, string>;

/** The only file of a discarded volume. */
export const placeholderFile = ".discarded";

/** A snapshot or, without a record, a draft. */
export interface MemorySnapshot {
  readonly volumes: Map<string, MemoryFiles>;
  record?: Snapshot;
  /** The marker of a committed restore, which prevents removal. */
  marker?: string;
}

/** Fake volume store for a simulated machine: volume paths, and the files that a test puts there. */
export class MemoryVolumes implements VolumeStore {
  /** Host paths that do not exist. All others do. */
  readonly absent = new Set<string>();
  /**
   * The state of `MemoryCopier`: copies being received, and the old copies that volume moves leave behind.
   * The state is stored here so that it outlives an agent.
   */
  readonly incoming = new Map<string, IncomingCopy & { readonly files: MemoryFiles }>();
  readonly old = new Map<string, OldCopy & { readonly files: MemoryFiles }>();
  /** The state of `MemorySnapshots`, by ID. */
  readonly snapshots = new Map<string, MemorySnapshot>();
  /** The directories outside the store that `MemoryCopier` can adopt, by path. */
  readonly outside = new Map<string, MemoryFiles>();
  /** Free disk space. */
  capacityBytes = 2 ** 40;
  /** False for a file system without extended attributes. */
  storesLabels = true;
  hasReflinks = false;
  readonly #files = new Map<string, MemoryFiles>();
  readonly #held = new Map<string, StoredVolume>();
  readonly #users = new Map<DeploymentId, Map<number, VolumeUser>>();
  /** Maps the old path of each volume that `share` has moved to its new path. */
  readonly #shared = new Map<string, string>();

  async directory(
    owner: VolumeOwner,
    volume: string,
    user: VolumeUser,
  ): Promise<{ readonly path: string; readonly sinceMs: number }> {
    checkVolumePath(owner.deployment, volume);
    const users = this.#users.get(owner.deployment) ?? new Map<number, VolumeUser>();
    this.#users.set(owner.deployment, users);
    const known = users.get(user.replica);
    const last = known?.promise === user.promise ? known : user;
    users.set(user.replica, last);
    const path = pathOf(owner.deployment, volume);
    const shared = this.#shared.get(path);
    if (this.#files.get(shared ?? path)?.has(placeholderFile) === true)
      throw volumeFailure(`volume ${volume} cannot be created`, volume, "the path is not a directory");
    if (shared !== undefined && this.#held.has(shared)) return { path: shared, sinceMs: last.atMs };
    this.#held.set(path, { owner, volume, bytes: 0, usedAtMs: last.atMs });
    return { path, sinceMs: last.atMs };
  }

  async release(deployment: DeploymentId, volume: string, atMs: number): Promise<void> {
    const path = pathOf(deployment, volume);
    const held = this.#held.get(path);
    if (held !== undefined) this.#held.set(path, { ...held, usedAtMs: atMs });
  }

  /** Returns a volume's mutable files, or undefined if the volume does not exist. */
  files(deployment: DeploymentId, volume: string): MemoryFiles | undefined {
    return this.filesAt(pathOf(deployment, volume));
  }

  /** Like `files`, for a path from `directory`. */
  filesAt(path: string): MemoryFiles | undefined {
    if (!this.#held.has(path)) return undefined;
    const files = this.#files.get(path) ?? new Map<string, string>();
    this.#files.set(path, files);
    return files;
  }

  /** Returns the snapshot or the draft at a path from `MemorySnapshots`. */
  snapshotAt(directory: string): MemorySnapshot | undefined {
    return this.snapshots.get(directory.replace("/snapshots/", ""));
  }

  /** Adds a volume received from another machine. */
  put({ owner, volume }: OwnedVolume, files: MemoryFiles, users: readonly VolumeUser[], atMs: number): void {
    const path = pathOf(owner.deployment, volume);
    const known = this.#users.get(owner.deployment) ?? [];
    this.#users.set(
      owner.deployment,
      new Map([...known, ...users.map((user) => [user.replica, user] as const)]),
    );
    this.#shared.delete(path);
    this.#held.set(path, { owner, volume, bytes: 0, usedAtMs: atMs });
    this.#files.set(path, files);
  }

  async list(): Promise<readonly StoredVolume[]> {
    return [...this.#held.values()].map((held) => {
      const users = [...(this.#users.get(held.owner.deployment)?.values() ?? [])];
      const isNeverUsed = users.length > 0 && users.every(({ isExpected }) => isExpected);
      return { ...held, ...(isNeverUsed && { isNeverUsed }) };
    });
  }

  async owners(): Promise<readonly OwnedData[]> {
    const owners = new Map([...this.#held.values()].map(({ owner }) => [owner.deployment, owner]));
    return [...owners.values()].map((owner) => ({
      owner,
      volumes: [...this.#held.values()]
        .filter((held) => held.owner.deployment === owner.deployment)
        .map(({ volume }) => volume),
      uses: [...(this.#users.get(owner.deployment)?.values() ?? [])].map(({ replica, atMs }) => ({
        replica,
        atMs,
      })),
    }));
  }

  async directoryKeys(): Promise<ReadonlyMap<string, string>> {
    const keyOf = (path: string): string => path.split("/").slice(-2).join("/");
    const paths = [...this.#shared, ...this.#held.keys().map((path) => [path, path] as const)];
    return new Map(
      paths.filter(([, to]) => this.#held.has(to)).map(([from, to]) => [keyOf(from), keyOf(to)]),
    );
  }

  async share(deployment: DeploymentId, volume: string, owner: VolumeOwner): Promise<boolean> {
    checkVolumePath(deployment, volume);
    const [from, to] = [pathOf(deployment, volume), pathOf(owner.deployment, volume)];
    const own = this.#held.get(from);
    if (own === undefined || this.#held.has(to)) return false;
    this.#held.delete(from);
    this.#held.set(to, { ...own, owner });
    this.#files.set(to, this.#files.get(from) ?? new Map<string, string>());
    this.#files.delete(from);
    this.#shared.set(from, to);
    return true;
  }

  async firstMissingPath(paths: readonly string[]): Promise<string | undefined> {
    return paths.find((path) => this.absent.has(path));
  }

  async remove(deployment: DeploymentId, volume: string): Promise<boolean> {
    checkVolumePath(deployment, volume);
    this.#shared.delete(pathOf(deployment, volume));
    this.#files.delete(pathOf(deployment, volume));
    return this.#held.delete(pathOf(deployment, volume));
  }
}

function pathOf(deployment: DeploymentId, volume: string): string {
  return `/volumes/${deployment}/${volume}`;
}
