/**
 * A wrapper around this node's volume store. While a volume exists, the wrapper keeps it registered in the
 * fleet's directory, so that other nodes can find out which node has the data.
 */
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type {
  OwnedData,
  StoredVolume,
  VolumeOwner,
  VolumeStore,
  VolumeUser,
} from "../../ports/volume-store.ts";
import { DataLocations, type DataLocationsPorts } from "../fleet/directory/data-locations.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import { ImageOwners } from "../fleet/directory/image-owners.ts";
import { VolumeLocations, type VolumeLocationsPorts } from "../fleet/directory/volume-locations.ts";

export interface DataPorts extends DataLocationsPorts, Omit<VolumeLocationsPorts, "imageOwners"> {
  readonly directory: Directory;
  /** The local volume store. */
  readonly volumes: VolumeStore;
}

/**
 * Creates this node's volume store, and two indexes in the fleet's directory that map volumes to nodes:
 * `dataPlaces` for per-replica volumes, and `volumeLocations` for volumes that the deployments of a namespace
 * share.
 */
export function openData(
  ports: DataPorts,
  self: NodeId,
): {
  readonly volumes: RegisteredVolumes;
  readonly dataPlaces: DataLocations;
  readonly volumeLocations: VolumeLocations;
  readonly imageOwners: ImageOwners;
} {
  const dataPlaces = new DataLocations(ports);
  const imageOwners = new ImageOwners({ ...ports, dataPlaces });
  const volumeLocations = new VolumeLocations({ ...ports, imageOwners }, self);
  const parts = { ...ports, store: ports.volumes, places: dataPlaces, locations: volumeLocations };
  return { dataPlaces, volumeLocations, imageOwners, volumes: new RegisteredVolumes(parts, self) };
}

interface RegisteredVolumesPorts {
  readonly store: VolumeStore;
  readonly places: DataLocations;
  readonly locations: Pick<VolumeLocations, "claim" | "beforeCreate" | "registerExisting" | "abandon">;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** This node's copies of replicated volumes, which share their directory entries with its plain volumes. */
interface RegisteredCopies {
  /** Registers the copies, and does their other periodic work. */
  readonly sweep: () => Promise<void>;
  readonly has: (deployment: DeploymentId) => Promise<boolean>;
}

const registerIntervalMs = 300_000;

export class RegisteredVolumes implements VolumeStore {
  readonly #store: VolumeStore;
  readonly #places: DataLocations;
  readonly #locations: RegisteredVolumesPorts["locations"];
  readonly #ports: Pick<RegisteredVolumesPorts, "clock" | "logger">;
  readonly #self: NodeId;
  #timer: (() => void) | undefined;
  #copies: RegisteredCopies | undefined;
  #isClosed = false;

  constructor(ports: RegisteredVolumesPorts, self: NodeId) {
    this.#ports = ports;
    this.#store = ports.store;
    this.#places = ports.places;
    this.#locations = ports.locations;
    this.#self = self;
  }

  /**
   * Registers all local volumes, immediately and then periodically. The repetition restores index entries
   * whose directory nodes all failed together. It also adds volumes that older releases created without
   * registering them.
   */
  start(): void {
    this.#registerAll()
      .catch((error: unknown) => {
        this.#ports.logger.warn(
          "failed to record this node's volumes in the fleet's directory; retrying in 5 minutes",
          { error: String(error) },
        );
      })
      .finally(() => {
        const { clock } = this.#ports;
        if (!this.#isClosed) this.#timer = clock.at(clock.now() + registerIntervalMs, () => this.start());
      });
  }

  include(copies: RegisteredCopies): void {
    this.#copies = copies;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.();
  }

  async #registerAll(): Promise<void> {
    for (const { owner, uses, volumes } of await this.#store.owners())
      if (owner.name === undefined)
        for (const volume of volumes) await this.#locations.registerExisting(`${owner.namespace}/${volume}`);
      else
        for (const use of uses) await this.#places.register(owner.deployment, { node: this.#self, ...use });
    await this.#copies?.sweep();
  }

  async directory(
    owner: VolumeOwner,
    volume: string,
    user: VolumeUser,
  ): Promise<{ readonly path: string; readonly sinceMs: number }> {
    if (owner.name === undefined) {
      // Before creating a shared volume here, check the fleet's index (`volumeLocations`): another node may
      // already have created the volume. A volume that exists locally needs no check.
      if (!(await this.#has(owner.deployment)))
        await this.#locations.beforeCreate(`${owner.namespace}/${volume}`);
      return this.#store.directory(owner, volume, user);
    }
    const place = await this.#store.directory(owner, volume, user);
    const location = { node: this.#self, replica: user.replica, atMs: place.sinceMs };
    // After a restart of the same promise, another node may have newer data.
    if (place.sinceMs === user.atMs) void this.#places.registerNewest(owner.deployment, location);
    else void this.#places.register(owner.deployment, location);
    return place;
  }

  release(deployment: DeploymentId, volume: string, atMs: number): Promise<void> {
    return this.#store.release(deployment, volume, atMs);
  }

  list(): Promise<readonly StoredVolume[]> {
    return this.#store.list();
  }

  owners(): Promise<readonly OwnedData[]> {
    return this.#store.owners();
  }

  directoryKeys(): Promise<ReadonlyMap<string, string>> {
    return this.#store.directoryKeys();
  }

  async share(deployment: DeploymentId, volume: string, owner: VolumeOwner): Promise<boolean> {
    const own = (await this.#store.owners()).find((one) => one.owner.deployment === deployment);
    const shared = `${owner.namespace}/${volume}`;
    if (
      own?.volumes.includes(volume) !== true ||
      (await this.#locations.claim([shared], deployment)) !== undefined
    )
      return false;
    await this.#locations.beforeCreate(shared);
    return this.#unregisterIfEmptyAfter(deployment, () => this.#store.share(deployment, volume, owner));
  }

  firstMissingPath(paths: readonly string[]): Promise<string | undefined> {
    return this.#store.firstMissingPath(paths);
  }

  async remove(deployment: DeploymentId, volume: string): Promise<boolean> {
    const owner = (await this.#store.owners()).find((one) => one.owner.deployment === deployment)?.owner;
    const isRemoved = await this.#unregisterIfEmptyAfter(deployment, () =>
      this.#store.remove(deployment, volume),
    );
    if (isRemoved && owner !== undefined && owner.name === undefined)
      await this.#locations.abandon(`${owner.namespace}/${volume}`, this.#self);
    return isRemoved;
  }

  async #has(owner: DeploymentId): Promise<boolean> {
    return (await this.#store.owners()).some((one) => one.owner.deployment === owner);
  }

  /**
   * Runs `change`. If this node has no data of the deployment afterwards, removes this node's entries for the
   * deployment from `dataPlaces`.
   */
  async #unregisterIfEmptyAfter(deployment: DeploymentId, change: () => Promise<boolean>): Promise<boolean> {
    const isOf = ({ owner }: OwnedData): boolean => owner.deployment === deployment;
    const before = (await this.#store.owners()).find(isOf);
    const isChanged = await change();
    if ((await this.#copies?.has(deployment)) === true) return isChanged;
    if (before?.owner.name !== undefined && !(await this.#has(deployment)))
      for (const use of before.uses) await this.#places.unregister(deployment, { node: this.#self, ...use });
    return isChanged;
  }
}
