/**
 * Finds the deployments whose replicated volumes include a volume of some name, so that no empty plain volume
 * takes its place. For each name, the directory lists the deployments that have replicated such a volume.
 * Their nodes are asked whether they still have it.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { commandOf, removeVolumeCommand } from "../../../model/problems/advice-text.ts";
import type { CopyMetadata } from "../../../model/storage/replication.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";
import { indexRefOf } from "./cohort-records.ts";
import type { DataLocations } from "./data-locations.ts";
import type { Directory } from "./directory.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { holderNameOf } from "../../../model/storage/guest-volume.ts";

export interface ImageOwnersPorts {
  readonly directory: Pick<Directory, "get" | "put">;
  readonly dataPlaces: Pick<DataLocations, "ofReplica">;
  readonly discovery: Discovery;
  readonly peers: Peers;
}

export interface ImageOwner {
  readonly deployment: DeploymentId;
  /** Why no plain volume of this name can be created, with the remedies. */
  readonly reason: Cause;
}

const requestTimeoutMs = 1_000;

export class ImageOwners {
  readonly #ports: ImageOwnersPorts;

  constructor(ports: ImageOwnersPorts) {
    this.#ports = ports;
  }

  register(metadata: CopyMetadata): Promise<void> {
    return this.#put(metadata, true);
  }

  /** Leaves tombstones if no node has the slot's data any more. `of` still checks them until they are evicted. */
  async unregisterIfGone(metadata: CopyMetadata): Promise<void> {
    const places = await this.#ports.dataPlaces.ofReplica(metadata.deployment, metadata.replica);
    if (places.every(({ isGone }) => isGone)) await this.#put(metadata, false);
  }

  async #put({ deployment, namespace, name, volumes }: CopyMetadata, isPresent: boolean): Promise<void> {
    const { directory } = this.#ports;
    const entry = { name, id: deployment, epoch: 0, version: 0, lineage: "", isPresent };
    const puts = volumes.map(async (volume) => {
      const ref = refOf(namespace, volume);
      const stored = (await directory.put(ref, entry)).find((one) => one.name === name);
      if (stored?.isPresent === !isPresent)
        await directory.put(ref, { ...entry, version: stored.version + 1 });
    });
    await Promise.all(puts);
  }

  /** Includes a deployment that has exported the volume without sharing it, and one whose node is silent. */
  async of(namespace: string, volume: string): Promise<readonly ImageOwner[]> {
    const { entries } = await this.#ports.directory.get(refOf(namespace, volume));
    const owners = entries.map(async ({ id: deployment, name }) => {
      const remedy = await this.#discardRemedy({ deployment, namespace, name }, volume);
      if (remedy === undefined) return [];
      const reason =
        name === holderNameOf(volume)
          ? causeText("volume-replicated", { volume })
          : causeText("volume-owned", { volume, owner: `${namespace}/${name}`, name, remedy });
      return [{ deployment, reason }];
    });
    return (await Promise.all(owners)).flat();
  }

  /** Returns how to discard the deployment's volume on one node, or undefined if no node can have it. */
  async #discardRemedy(
    owner: Pick<CopyMetadata, "deployment" | "namespace" | "name">,
    volume: string,
  ): Promise<string | undefined> {
    const { dataPlaces, discovery, peers } = this.#ports;
    const { deployment, namespace, name } = owner;
    const replica = Number(volume.split(".")[1] ?? 0);
    const call = { deployment, namespace, replica, volumes: [volume] };
    for (const { node, isGone } of await dataPlaces.ofReplica(deployment, replica)) {
      if (isGone) continue;
      const located = await discovery.locate(node);
      const member = located.kind === "found" ? located.member : undefined;
      const nodeName = member?.name ?? node;
      const response =
        member?.status === "alive"
          ? await peers.call(node, methods.inspectCopy, call, requestTimeoutMs).catch(() => undefined)
          : undefined;
      if (response?.ok !== true)
        return `run ${commandOf({ kind: "forget-data", deployment: `${namespace}/${name}`, nodeName })} if ${nodeName} is lost for good`;
      const { copy, plainVolumes } = response.value;
      if ([...(copy?.volumes ?? []), ...plainVolumes].includes(volume))
        return `run ${removeVolumeCommand(owner, volume)} on ${nodeName}`;
    }
    return undefined;
  }
}

function refOf(namespace: string, volume: string): ReturnType<typeof indexRefOf> {
  return indexRefOf(`image:${namespace}/${volume}`);
}
