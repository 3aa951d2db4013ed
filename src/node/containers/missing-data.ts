/** The `VolumeMounter` that makes a replica wait while the recorded data of a plain volume is missing. */
import { machineAccessOf } from "../../model/permissions/machine-access.ts";
import { formatMissingData } from "../../format/missing-data.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { localVolumeMountsOf, needsMounter, type VolumeMount } from "../../model/deployment/template.ts";
import type { NodeId } from "../../model/ids.ts";
import type { OwnedVolume } from "../../ports/volume-copier.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import type { UnrecordedVolumes } from "./unrecorded-volumes.ts";
import type { VolumeIdentities } from "./volume-identities.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import { dataHolderOf, placeOfVolume } from "../promises/spec/volume-locations.ts";
import type { VolumeMounter } from "../promises/mounts/volume-mounter.ts";

export interface MissingDataPorts {
  readonly identities: VolumeIdentities;
  readonly unrecordedVolumes: UnrecordedVolumes;
  readonly volumes: Pick<VolumeStore, "directoryKeys">;
  readonly dataPlaces: Pick<DataLocations, "ofReplica">;
  readonly volumeLocations: Pick<VolumeLocations, "of">;
}

export class MissingData implements VolumeMounter {
  readonly #ports: MissingDataPorts;
  readonly #self: { readonly id: NodeId; readonly name: string };

  constructor(ports: MissingDataPorts, self: { readonly id: NodeId; readonly name: string }) {
    this.#ports = ports;
    this.#self = self;
  }

  /** Without a stored record, the replicas that were running show which volumes existed. */
  async inherit(running: readonly PromiseTerms[]): Promise<void> {
    const { identities, volumes } = this.#ports;
    await this.#ports.unrecordedVolumes.start();
    if (!identities.isFirstRun) return;
    const existing = await volumes.directoryKeys();
    for (const terms of running)
      for (const mount of plainMountsOf(terms)) {
        const place = placeOfVolume(terms, mount);
        if (mount.cache !== true && !existing.has(place.key)) await identities.assume(place);
      }
  }

  async mount(terms: PromiseTerms): Promise<void> {
    const durable = plainMountsOf(terms).filter(({ cache }) => cache !== true);
    await this.#ports.unrecordedVolumes.examine(terms, durable);
    for (const mount of plainMountsOf(terms)) {
      await this.#ports.identities.declare(placeOfVolume(terms, mount), {
        isCache: mount.cache === true,
        isOperatorOnly: machineAccessOf(terms.template).length > 0,
      });
      await this.directory(terms, mount);
    }
  }

  /** A container that restarts does not repeat `mount`. */
  async directory(terms: PromiseTerms, mount: VolumeMount): Promise<undefined> {
    const { identities } = this.#ports;
    if (!plainMountsOf(terms).some(({ volume }) => volume === mount.volume)) return;
    const place = identities.resolve(placeOfVolume(terms, mount));
    const { missing } = await identities.check(place);
    if (missing === undefined) return;
    if (await this.#isAbandoned(terms, place).catch(() => false))
      return void (await identities.forget(place));
    const { name, replica } = dataHolderOf(terms);
    const { namespace } = terms;
    throw new Error(
      formatMissingData({
        volume: place.volume,
        missing,
        data:
          place.owner.name === undefined ? { namespace, volume: place.volume } : { namespace, name, replica },
        deployment: deploymentName({ namespace, name }),
        nodeName: this.#self.name,
      }),
    );
  }

  async abort(): Promise<void> {}

  async unmount(): Promise<void> {}

  async retain(): Promise<void> {}

  /** A user may have abandoned the data while this node was down. */
  async #isAbandoned(terms: PromiseTerms, { owner, volume }: OwnedVolume): Promise<boolean> {
    const { dataPlaces, volumeLocations } = this.#ports;
    if (owner.name === undefined)
      return (await volumeLocations.of(`${owner.namespace}/${volume}`))?.isMade === false;
    const places = await dataPlaces.ofReplica(owner.deployment, dataHolderOf(terms).replica);
    const own = places.filter(({ node }) => node === this.#self.id);
    return own.length > 0 && own.every(({ isGone }) => isGone);
  }
}

function plainMountsOf({ template }: PromiseTerms): readonly VolumeMount[] {
  return localVolumeMountsOf(template).filter((mount) => !needsMounter(template, mount));
}
