/**
 * Records the volumes that a node had before its database listed any, and that are missing from its disk. Only the
 * fleet's directory knows of them. See docs/internals/protocols/identity.md.
 */
import * as v from "valibot";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { volumeName, type VolumeMount } from "../../model/deployment/template.ts";
import type { NodeId } from "../../model/ids.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import type { OwnedVolume } from "../../ports/volume-copier.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import { placeOfVolume } from "../promises/spec/volume-locations.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";
import type { VolumeIdentities } from "./volume-identities.ts";

interface UnrecordedVolumesPorts extends PersistedRecordPorts {
  readonly identities: VolumeIdentities;
  readonly volumes: Pick<VolumeStore, "directoryKeys">;
  readonly dataPlaces: Pick<DataLocations, "of">;
  readonly volumeLocations: Pick<VolumeLocations, "of">;
}

export class UnrecordedVolumes {
  readonly #ports: UnrecordedVolumesPorts;
  readonly #self: NodeId;
  readonly #record: PersistedRecord<readonly string[]>;
  readonly #locks = new KeyedMutex();
  /** Undefined on a node that has recorded its volumes from the start. */
  #examined: Set<string> | undefined;

  constructor(ports: UnrecordedVolumesPorts, self: NodeId) {
    this.#ports = ports;
    this.#self = self;
    this.#record = new PersistedRecord(ports, {
      key: "examined-volume-owners",
      schema: v.array(v.string()),
      subject: "the volumes that this node has looked up in the fleet's directory",
    });
  }

  async start(): Promise<void> {
    const stored = await this.#record.read();
    this.#examined = stored && new Set(stored);
  }

  /** Precedes a mount. Each owner is examined once, so data that a user abandons is not recorded again. */
  async examine(terms: PromiseTerms, mounts: readonly VolumeMount[]): Promise<void> {
    const examined = this.#examined;
    if (examined === undefined) return;
    const ownerOf = (mount: VolumeMount): string => placeOfVolume(terms, mount).owner.deployment;
    for (const mount of mounts) {
      const deployment = ownerOf(mount);
      await this.#locks.run(deployment, async () => {
        if (examined.has(deployment)) return;
        const own = mounts.filter((one) => ownerOf(one) === deployment);
        for (const volume of await this.#missing(placeOfVolume(terms, mount), own))
          await this.#ports.identities.assume(volume);
        examined.add(deployment);
        // A full disk must not block access to existing data.
        await this.#record.save([...examined]).catch(() => {});
      });
    }
  }

  /** The directory does not name a deployment's volumes, so they count as missing only if the disk has none of them. */
  async #missing(
    { owner, volume }: OwnedVolume,
    mounts: readonly VolumeMount[],
  ): Promise<readonly OwnedVolume[]> {
    const { volumes, dataPlaces, volumeLocations } = this.#ports;
    if ((await volumes.directoryKeys()).keys().some((key) => key.startsWith(`${owner.deployment}/`)))
      return [];
    if (owner.name === undefined) {
      const location = await volumeLocations.of(`${owner.namespace}/${volume}`);
      return location?.node === this.#self && location.isMade ? [{ owner, volume }] : [];
    }
    return (await dataPlaces.of(owner.deployment))
      .filter(({ node, isCopy }) => node === this.#self && isCopy !== true)
      .flatMap(({ replica = 0 }) => mounts.map((mount) => ({ owner, volume: volumeName(mount, replica) })));
  }
}
