import {
  chmod,
  lstat,
  mkdir,
  readdir,
  readFile,
  readlink,
  realpath,
  rename,
  rm,
  rmdir,
  stat,
  symlink,
  writeFile,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { diskUsage } from "../../linux/disk-usage.ts";
import { syncDirectory, writeDurably } from "../../linux/durable-file.ts";
import { isErrno } from "../../linux/files.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { idPattern, type DeploymentId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  type OwnedData,
  type StoredVolume,
  type VolumeOwner,
  type VolumeStore,
  type VolumeUser,
} from "../../ports/volume-store.ts";
import { checkVolumePath, isVolumeName, volumeFailure } from "./volume-name.ts";

/** Mode of the directories above a volume, which only root may enter. */
const privateMode = 0o700;
/** Mode of a volume, so that a container can write to it as any user. */
const worldWritableMode = 0o777;
/**
 * Metadata file next to a deployment's volumes, with the deployment's name and the replicas that used the
 * volumes. No volume can have this file name.
 */
const ownerFile = ".deployment";
const ownerSchema = v.object({
  namespace: v.string(),
  name: v.exactOptional(v.string()),
  /** By replica slot: the latest promise that used the volumes, and the time of that promise's first use. */
  users: v.optional(
    v.record(
      v.string(),
      v.object({ promise: v.string(), atMs: v.number(), isExpected: v.exactOptional(v.literal(true)) }),
    ),
    {},
  ),
  /** When a container last stopped using each volume. */
  released: v.exactOptional(v.record(v.string(), v.number())),
});
type OwnerRecord = v.InferOutput<typeof ownerSchema>;
/** Prefix of directories being deleted. Any left by a crash are deleted later. */
const trashPrefix = ".removed-";
export const measureTimeoutMs = 10_000;
const statTimeoutMs = 200;

/** Stores volumes as directories below one root: `DEPLOYMENT-ID/VOLUME`. */
export class LocalVolumes implements VolumeStore {
  readonly #root: string;
  readonly #ownerFileLock = new KeyedMutex();
  readonly #parentLock = new KeyedMutex();
  readonly #pendingStats = new Map<string, Promise<unknown>>();

  constructor(options: { readonly root: string }) {
    this.#root = options.root;
  }

  /** Runs `work`, which adds to a deployment's directory, while `removeIfEmpty` cannot remove the directory. */
  adding<Result>(deployment: DeploymentId, work: () => Promise<Result>): Promise<Result> {
    return this.#parentLock.run(deployment, work);
  }

  /** Removes a deployment's directory if it has nothing but the metadata file. */
  removeIfEmpty(deployment: DeploymentId): Promise<void> {
    const parent = join(this.#root, deployment);
    const remove = async (): Promise<void> => {
      if ((await namesIn(parent)).some((name) => name !== ownerFile)) return;
      await rm(join(parent, ownerFile), { force: true });
      await ifExists(rmdir(parent));
    };
    return this.#parentLock.run(deployment, () => this.#ownerFileLock.run(parent, remove));
  }

  directory(owner: VolumeOwner, volume: string, user: VolumeUser): ReturnType<VolumeStore["directory"]> {
    return this.adding(owner.deployment, () => this.#directory(owner, volume, user));
  }

  async #directory(
    owner: VolumeOwner,
    volume: string,
    user: VolumeUser,
  ): Promise<{ readonly path: string; readonly sinceMs: number }> {
    checkVolumePath(owner.deployment, volume);
    const parent = join(this.#root, owner.deployment);
    const path = join(parent, volume);
    try {
      await mkdir(parent, { recursive: true, mode: privateMode });
      const sinceMs = await this.#recordUse(parent, owner, user);
      const shared = await sharedPath(path);
      if (shared !== undefined) return { path: shared, sinceMs };
      await mkdir(path, { mode: worldWritableMode }).then(
        // Set the mode explicitly, because mkdir applies the umask.
        () => chmod(path, worldWritableMode),
        (error: unknown) => {
          if (!isErrno(error, "EEXIST")) throw error;
        },
      );
      if (!(await lstat(path)).isDirectory()) throw new Error("the path exists and is not a directory");
      return { path, sinceMs };
    } catch (error) {
      throw volumeFailure(`volume ${volume} cannot be created at ${path}`, volume, error);
    }
  }

  async release(deployment: DeploymentId, volume: string, atMs: number): Promise<void> {
    const parent = join(this.#root, deployment);
    await this.#ownerFileLock.run(parent, async () => {
      const before = await readOwnerRecord(parent);
      if (before === undefined) return;
      const record: OwnerRecord = { ...before, released: { ...before.released, [volume]: atMs } };
      // Write durably, so that a power loss cannot truncate the file and lose the deployment's name. If the
      // write fails, as on a full disk, the previous release time stays.
      await writeDurably(join(parent, ownerFile), JSON.stringify(record)).catch(() => {});
    });
  }

  async list(): Promise<readonly StoredVolume[]> {
    const found: StoredVolume[] = [];
    for (const { owner, uses, volumes } of await this.owners()) {
      const parent = join(this.#root, owner.deployment);
      const record = await readOwnerRecord(parent);
      const released = new Map(Object.entries(record?.released ?? {}));
      const users = Object.values(record?.users ?? {});
      const isNeverUsed = users.length > 0 && users.every(({ isExpected }) => isExpected);
      for (const volume of volumes) {
        const usedAtMs = released.get(volume) ?? Math.max(...uses.map(({ atMs }) => atMs));
        const path = join(parent, volume);
        const bytes = (await diskUsage([path], measureTimeoutMs)).get(path);
        found.push({
          owner,
          volume,
          usedAtMs,
          ...omitUndefined({ bytes }),
          ...(isNeverUsed && { isNeverUsed }),
        });
      }
    }
    return found;
  }

  async owners(): Promise<readonly OwnedData[]> {
    const found: OwnedData[] = [];
    for (const deployment of await namesIn(this.#root)) {
      const parent = join(this.#root, deployment);
      const volumes = idPattern.test(deployment) ? await volumesIn(parent) : [];
      if (volumes.length === 0) continue;
      const uses = Object.entries((await readOwnerRecord(parent))?.users ?? {}).map(
        ([replica, { atMs }]) => ({
          replica: Number(replica),
          atMs,
        }),
      );
      const createdAtMs = Math.round((await lstat(parent)).mtimeMs);
      found.push({
        owner: await ownerOf(parent, deployment),
        volumes,
        uses: uses.length === 0 ? [{ atMs: createdAtMs }] : uses,
      });
    }
    return found;
  }

  /**
   * Records a replica's use of the volumes, and returns the time of its promise's first use. Calls are
   * serialized, because each one rewrites the whole `.deployment` file.
   */
  #recordUse(parent: string, { namespace, name }: VolumeOwner, user: VolumeUser): Promise<number> {
    return this.#ownerFileLock.run(parent, async () => {
      const before = await readOwnerRecord(parent);
      const { replica, ...use } = user;
      const { promise, atMs } = use;
      const known = before?.users[replica];
      if (known?.promise === promise) return known.atMs;
      try {
        const users = { ...before?.users, [replica]: use };
        await writeOwnerRecord(parent, {
          ...before,
          namespace,
          ...omitUndefined({ name }),
          users,
        });
      } catch (error) {
        // A full disk must not block access to existing data. Only the record of this use is lost.
        if (before === undefined) throw error;
      }
      return atMs;
    });
  }

  /**
   * Durably records the owner of volumes that will arrive from another node, and the replicas that used the
   * volumes on that node.
   */
  async expect(
    { deployment, namespace, name }: VolumeOwner,
    previousUsers: readonly VolumeUser[],
  ): Promise<void> {
    const parent = join(this.#root, deployment);
    await mkdir(parent, { recursive: true, mode: privateMode });
    for (const above of [this.#root, dirname(this.#root)]) await syncDirectory(above);
    await this.#ownerFileLock.run(parent, async () => {
      const users = { ...(await readOwnerRecord(parent))?.users };
      for (const { replica, ...user } of previousUsers) users[replica] = user;
      await writeDurably(join(parent, ownerFile), JSON.stringify({ namespace, name, users }));
    });
  }

  async directoryKeys(): Promise<ReadonlyMap<string, string>> {
    const keys = new Map<string, string>();
    for (const deployment of (await namesIn(this.#root)).filter((name) => idPattern.test(name)))
      for (const volume of (await namesIn(join(this.#root, deployment))).filter(isVolumeName)) {
        const path = await ifExists(realpath(join(this.#root, deployment, volume)));
        if (path !== undefined) keys.set(`${deployment}/${volume}`, path.split("/").slice(-2).join("/"));
      }
    return keys;
  }

  share(deployment: DeploymentId, volume: string, owner: VolumeOwner): Promise<boolean> {
    return this.adding(owner.deployment, () => this.#share(deployment, volume, owner));
  }

  async #share(deployment: DeploymentId, volume: string, owner: VolumeOwner): Promise<boolean> {
    checkVolumePath(deployment, volume);
    checkVolumePath(owner.deployment, volume);
    const from = join(this.#root, deployment);
    const parent = join(this.#root, owner.deployment);
    const path = join(parent, volume);
    if (!(await volumesIn(from)).includes(volume) || (await volumesIn(parent)).includes(volume)) return false;
    try {
      await mkdir(parent, { recursive: true, mode: privateMode });
      const { users } = (await readOwnerRecord(from)) ?? { users: {} };
      await writeDurably(join(parent, ownerFile), JSON.stringify({ namespace: owner.namespace, users }));
      await rename(join(from, volume), path);
      // Leave a symlink at the old path, so that replicas that still run the previous spec find their data
      // when they restart.
      await symlink(join("..", owner.deployment, volume), join(from, volume));
      return true;
    } catch (error) {
      throw volumeFailure(`volume ${volume} cannot be shared at ${path}`, volume, error);
    }
  }

  async firstMissingPath(paths: readonly string[]): Promise<string | undefined> {
    const found = await Promise.all(paths.map((path) => this.#exists(path)));
    return paths.find((_, at) => found[at] !== true);
  }

  /**
   * Returns whether a path exists. Keeps at most one stat pending per path, because a stat on a dead network
   * filesystem may never return.
   */
  async #exists(path: string): Promise<boolean> {
    const known = this.#pendingStats.get(path);
    const operation = known ?? ifExists(stat(path)).finally(() => this.#pendingStats.delete(path));
    this.#pendingStats.set(path, operation);
    const found = operation.then(
      (status) => status !== undefined,
      () => false,
    );
    return Promise.race([found, Bun.sleep(statTimeoutMs).then(() => false)]);
  }

  async remove(deployment: DeploymentId, volume: string): Promise<boolean> {
    checkVolumePath(deployment, volume);
    const parent = join(this.#root, deployment);
    // Rename first, so that the volume disappears immediately. Deleting its files takes longer.
    const trash = join(parent, `${trashPrefix}${Bun.randomUUIDv7()}`);
    try {
      const hasMoved = await rename(join(parent, volume), trash).then(
        () => true,
        (error: unknown) => {
          if (isErrno(error, "ENOENT")) return false;
          throw error;
        },
      );
      for (const name of await namesIn(parent))
        if (name.startsWith(trashPrefix)) await rm(join(parent, name), { recursive: true, force: true });
      return hasMoved;
    } catch (error) {
      throw volumeFailure(`volume ${volume} cannot be removed`, volume, error);
    }
  }
}

/**
 * Returns whether `name` is a temporary copy of the `.deployment` metadata file that an earlier agent left
 * when it died.
 */
export async function isAbandonedOwnerFile(parent: string, name: string): Promise<boolean> {
  if (name === ownerFile || !name.startsWith(ownerFile)) return false;
  const status = await ifExists(lstat(join(parent, name)));
  return status !== undefined && status.mtimeMs < performance.timeOrigin;
}

export async function ownerOf(parent: string, deployment: DeploymentId): Promise<VolumeOwner> {
  const record = await readOwnerRecord(parent);
  if (record === undefined) return { deployment, namespace: "", name: deployment };
  const { namespace, name } = record;
  return { deployment, namespace, ...omitUndefined({ name }) };
}

/**
 * Reads the `.deployment` metadata file. Returns undefined if it is missing or was truncated by a power loss.
 */
async function readOwnerRecord(parent: string): Promise<OwnerRecord | undefined> {
  try {
    const value: unknown = JSON.parse(await readFile(join(parent, ownerFile), "utf8"));
    return v.parse(ownerSchema, value);
  } catch {
    return undefined;
  }
}

async function writeOwnerRecord(parent: string, record: OwnerRecord): Promise<void> {
  const tempPath = join(parent, `${ownerFile}-${Bun.randomUUIDv7()}`);
  try {
    await writeFile(tempPath, JSON.stringify(record));
    await rename(tempPath, join(parent, ownerFile));
  } catch (error) {
    await rm(tempPath, { force: true });
    throw error;
  }
}

/**
 * Lists a deployment's volumes, except the symlinks that `share` leaves when it hands a volume to a new
 * owner.
 */
async function volumesIn(parent: string): Promise<readonly string[]> {
  const names = (await namesIn(parent)).filter(isVolumeName);
  const links = await Promise.all(names.map((name) => isLink(join(parent, name))));
  return names.filter((_, at) => links[at] !== true);
}

async function isLink(path: string): Promise<boolean> {
  return (await ifExists(lstat(path)))?.isSymbolicLink() === true;
}

/**
 * If `share` has moved the volume at `path` to a new owner, returns the volume's new path. If the moved
 * volume has since been removed, deletes the symlink at `path`, so that the deployment gets a new empty
 * volume.
 */
async function sharedPath(path: string): Promise<string | undefined> {
  if (!(await isLink(path))) return undefined;
  const to = await readlink(path);
  if (!/^\.\.\/[0-9a-f]{32}\/[^/]+$/.test(to))
    throw new Error(`${path} is a symlink that Muster did not create`);
  const place = join(dirname(path), to);
  const status = await ifExists(lstat(place));
  if (status?.isDirectory() === true) return place;
  if (status !== undefined) throw new Error(`${place} is not a directory`);
  await rm(path);
  return undefined;
}

export async function namesIn(directory: string): Promise<readonly string[]> {
  return (await ifExists(readdir(directory)))?.toSorted() ?? [];
}

export async function ifExists<T>(operation: Promise<T>): Promise<T | undefined> {
  try {
    return await operation;
  } catch (error) {
    if (isErrno(error, "ENOENT")) return undefined;
    throw error;
  }
}
