/**
 * The directory record that lists the nodes with a deployment's volume data. The record outlives the
 * deployment. Each node adds an entry for its own data, which stays valid until that data is deleted.
 */
import type { DataPlaceEntry } from "../../../core/directory/kinds/data-locations.ts";
import type { RecordRef } from "../../../core/directory/record.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { VolumeUse } from "../../../ports/volume-store.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { Directory } from "./directory.ts";

export interface DataLocation extends VolumeUse {
  readonly node: NodeId;
  readonly isCopy?: true;
}

export interface DataLocationsPorts {
  readonly directory: Pick<Directory, "get" | "put">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly keyring: Pick<Keyring, "isForgotten">;
}

export class DataLocations {
  readonly #ports: DataLocationsPorts;

  constructor(ports: DataLocationsPorts) {
    this.#ports = ports;
  }

  /** Returns the data locations, newest first. Machines that the fleet has forgotten are omitted. */
  async of(deployment: DeploymentId): Promise<readonly DataLocation[]> {
    const { entries } = await this.#ports.directory.get(refOf(deployment));
    return entries
      .filter(({ node, isGone }) => !isGone && !this.#ports.keyring.isForgotten(node))
      .map(({ isGone: _isGone, ...place }) => place)
      .toSorted((a, b) => b.atMs - a.atMs || (a.node < b.node ? -1 : 1));
  }

  /** Returns one replica's locations, including those whose data a user has removed or abandoned. */
  async ofReplica(
    deployment: DeploymentId,
    replica: number,
  ): Promise<readonly (DataLocation & { readonly isGone: boolean })[]> {
    const { entries } = await this.#ports.directory.get(refOf(deployment));
    return entries
      .filter((entry) => entry.replica === replica)
      .map((entry) => ({ ...entry, isGone: entry.isGone || this.#ports.keyring.isForgotten(entry.node) }));
  }

  /**
   * Registers a location. A failure is only logged, because the location is registered again when the replica
   * or the agent next starts.
   */
  register(deployment: DeploymentId, place: DataLocation): Promise<void> {
    return this.#put(deployment, place, false);
  }

  /**
   * Registers data that has just arrived or come into use. Its entry outranks all known ones of the deployment,
   * whatever clock dated them.
   */
  async registerNewest(deployment: DeploymentId, place: DataLocation): Promise<void> {
    const rivals = (await this.#known(deployment)).filter(
      ({ node, replica, isGone, isCopy }) =>
        (replica ?? place.replica) === place.replica && (isGone || isCopy === true || node !== place.node),
    );
    await this.register(deployment, {
      ...place,
      atMs: Math.max(place.atMs, ...rivals.map(({ atMs }) => atMs + 1)),
    });
  }

  /** Marks the data as deleted or abandoned. */
  async unregister(deployment: DeploymentId, place: DataLocation): Promise<void> {
    const stored = (await this.#known(deployment)).find(
      ({ node, replica }) => node === place.node && replica === place.replica,
    );
    const atMs = Math.max(place.atMs + 1, (stored?.atMs ?? 0) + 1, this.#ports.clock.wallMs());
    await this.#put(deployment, { ...place, atMs }, true);
  }

  /** Returns no entries if the directory is unreachable, so that a write is still stored and forwarded later. */
  async #known(deployment: DeploymentId): Promise<readonly DataPlaceEntry[]> {
    const found = await this.#ports.directory.get(refOf(deployment)).catch(() => undefined);
    return found?.entries ?? [];
  }

  async #put(
    deployment: DeploymentId,
    { node, replica, atMs, isCopy }: DataLocation,
    isGone: boolean,
  ): Promise<void> {
    const entry = { node, ...omitUndefined({ replica, isCopy }), atMs: Math.round(atMs), isGone };
    await this.#ports.directory.put(refOf(deployment), entry).catch((error: unknown) => {
      this.#ports.logger.warn(
        "failed to record which node has a deployment's data; retrying when the replica or agent next starts",
        { deployment, error: String(error) },
      );
    });
  }
}

/** Returns the ID of the record that lists the nodes on which a namespace's replicas have written to a host path. */
export function folderIdOf(namespace: string, path: string): DeploymentId {
  return `${namespace}:${path}`;
}

function refOf(deployment: DeploymentId): RecordRef<"data-places"> {
  return { kind: "data-places", key: sha256Hex(`data of ${deployment}`).slice(0, 32) };
}
