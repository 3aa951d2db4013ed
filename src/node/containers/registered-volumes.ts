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
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import { volumeKey } from "../../core/moving/move-records.ts";
import { recordingCopier } from "./recording-copier.ts";
import { UnrecordedVolumes } from "./unrecorded-volumes.ts";
import { VolumeIdentities, type VolumeIdentitiesPorts } from "./volume-identities.ts";

export interface DataPorts
  extends VolumeIdentitiesPorts, DataLocationsPorts, Omit<VolumeLocationsPorts, "imageOwners"> {
  readonly directory: Directory;
  /** The local volume store. */
  readonly volumes: VolumeStore;
  readonly copier: VolumeCopier;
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
  readonly identities: VolumeIdentities;
  readonly unrecordedVolumes: UnrecordedVolumes;
  readonly copier: VolumeCopier;
  readonly dataPlaces: DataLocations;
  readonly volumeLocations: VolumeLocations;
  readonly imageOwners: ImageOwners;
} {
  const dataPlaces = new DataLocations(ports);
  const imageOwners = new ImageOwners({ ...ports, dataPlaces });
  const volumeLocations = new VolumeLocations({ ...ports, imageOwners }, self);
  const identities = new VolumeIdentities(ports);
  const parts = {
    ...ports,
    identities,
    store: ports.volumes,
    places: dataPlaces,
    locations: volumeLocations,
  };
  const [volumes, copier] = [new RegisteredVolumes(parts, self), recordingCopier(ports.copier, identities)];
  const unrecordedVolumes = new UnrecordedVolumes(
    { ...ports, identities, dataPlaces, volumeLocations },
    self,
  );
  return { dataPlaces, volumeLocations, imageOwners, identities, unrecordedVolumes, volumes, copier };
}

interface RegisteredVolumesPorts {
  readonly store: VolumeStore;
  readonly identities: VolumeIdentities;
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
  readonly #ports: Pick<RegisteredVolumesPorts, "clock" | "logger" | "identities">;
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
   * whose directory nodes all failed together. It also adds stored volumes that were never registered.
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

  get identities(): VolumeIdentities {
    return this.#ports.identities;
  }

  include(copies: RegisteredCopies): void {
    this.#copies = copies;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.();
    this.identities.close();
  }

  async #registerAll(): Promise<void> {
    // An unreadable volume fails when it is used.
    for (const { owner, volumes } of await this.#store.owners())
      for (const volume of volumes) await this.#ports.identities.check({ owner, volume }).catch(() => {});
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
    }
    const { identities } = this.#ports;
    await identities.keepMissing({ owner, volume });
    const place = await this.#store.directory(owner, volume, user);
    // A new volume must get its identity while it is empty.
    await identities.check({ owner, volume });
    if (owner.name === undefined) return place;
    // A full disk must not block access to existing data.
    if (place.path.split("/").at(-2) !== owner.deployment)
      await identities.link({ owner, volume }).catch(() => {});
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

  /** Rejects with MissingDataError if the deployment's data is missing. */
  async share(deployment: DeploymentId, volume: string, owner: VolumeOwner): Promise<boolean> {
    const own = (await this.#store.owners()).find((one) => one.owner.deployment === deployment);
    const shared = `${owner.namespace}/${volume}`;
    const { identities } = this.#ports;
    // After the answer false, the deployment would create an empty shared volume.
    await identities.refuseMissing(
      identities.recorded().filter((one) => volumeKey(one) === `${deployment}/${volume}`),
    );
    if (
      own?.volumes.includes(volume) !== true ||
      (await this.#locations.claim([shared], deployment)) !== undefined
    )
      return false;
    await this.#locations.beforeCreate(shared);
    const source = { owner: own.owner, volume };
    if ((await identities.check({ owner, volume })).missing !== undefined) return false;
    await identities.convert(source, owner.deployment);
    return this.#unregisterIfEmptyAfter(deployment, () =>
      identities.changing([source, { owner, volume }], () => this.#store.share(deployment, volume, owner)),
    );
  }

  firstMissingPath(paths: readonly string[]): Promise<string | undefined> {
    return this.#store.firstMissingPath(paths);
  }

  async remove(deployment: DeploymentId, volume: string): Promise<boolean> {
    const { identities } = this.#ports;
    const recorded = identities.recorded().find((one) => volumeKey(one) === `${deployment}/${volume}`);
    const stored = (await this.#store.owners()).find((one) => one.owner.deployment === deployment);
    const owner = (recorded ?? stored)?.owner;
    const remove = (): Promise<boolean> => this.#store.remove(deployment, volume);
    const isDeleted = await this.#unregisterIfEmptyAfter(deployment, () =>
      identities.changing(owner === undefined ? [] : [{ owner, volume }], remove),
    );
    const isRemoved = isDeleted || recorded !== undefined;
    if (isRemoved && owner !== undefined && owner.name === undefined)
      await this.#locations.abandon(`${owner.namespace}/${volume}`, this.#self);
    return isRemoved;
  }

  /** Missing data counts too. */
  async #has(owner: DeploymentId): Promise<boolean> {
    if (this.#ports.identities.recorded().some((one) => one.owner.deployment === owner)) return true;
    return (await this.#store.owners()).some((one) => one.owner.deployment === owner);
  }

  /**
   * Runs `change`. If this node has no data of the deployment afterwards, removes this node's entries for the
   * deployment from `dataPlaces`.
   */
  async #unregisterIfEmptyAfter(deployment: DeploymentId, change: () => Promise<boolean>): Promise<boolean> {
    const isOf = ({ owner }: OwnedData): boolean => owner.deployment === deployment;
    const before = (await this.#store.owners()).find(isOf);
    const recorded = this.#ports.identities.recorded().find(({ owner }) => owner.deployment === deployment);
    const isChanged = await change();
    if ((await this.#copies?.has(deployment)) === true) return isChanged;
    if ((before ?? recorded)?.owner.name === undefined || (await this.#has(deployment))) return isChanged;
    // The record of the uses is missing with the data.
    const uses =
      before?.uses ?? (await this.#places.of(deployment)).filter(({ node }) => node === this.#self);
    for (const use of uses) await this.#places.unregister(deployment, { node: this.#self, ...use });
    return isChanged;
  }
}
