/**
 * A `Fabric` decorator that uses CNI plugins to add a second interface to each replica. The wrapped fabric
 * still provides replica addresses and published ports.
 *
 * CNI cannot replace the wrapped fabric: Muster computes a replica's address before the replica runs, and
 * reports which process holds a conflicting port. CNI plugins do neither. One plugin list applies to all
 * replicas of a node.
 *
 * A record is written before the first ADD and removed after the last DEL, because plugins keep addresses and
 * rules outside the namespace, where they survive an agent crash or a reboot. The record contains the plugin
 * list that was used, so an agent with a different list, or none, can still clean up.
 */
import {
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { errorMessage } from "../../../model/error-message.ts";
import type { PortSpec } from "../../../model/deployment/spec.ts";
import type { AddressFamily } from "../../../model/network/endpoints.ts";
import type { HostPort } from "../../../model/network/host-port.ts";
import {
  FabricError,
  type Endpoint,
  type EndpointSpec,
  type Fabric,
  type FleetAccess,
  type Listener,
} from "../../../ports/fabric.ts";
import type { Holds } from "../../../ports/holds.ts";
import type { Logger } from "../../../ports/logger.ts";
import { networkSchema, type CniNetwork } from "./cni-network.ts";
import type { CniPlugins } from "./cni-plugins.ts";

export interface CniFabricPorts {
  readonly fabric: Fabric;
  readonly plugins: CniPlugins;
  readonly log: Logger;
}

export interface CniFabricOptions {
  /** State directory, used by this fabric only. */
  readonly statePath: string;
  /**
   * If undefined, no interfaces are added. Existing ones are still removed by the plugins that created them.
   */
  readonly network: CniNetwork | undefined;
}

/**
 * The on-disk record of one endpoint. `namespace` distinguishes its network namespace from a later one at the
 * same path. `result` is missing until ADD has succeeded for all plugins.
 */
const recordSchema = v.object({
  namespace: v.string(),
  /**
   * The plugin list at the time of ADD. DEL uses this list, because the configuration file may have changed
   * since.
   */
  network: networkSchema,
  result: v.exactOptional(v.record(v.string(), v.unknown())),
});
type CniRecord = v.InferOutput<typeof recordSchema>;

const suffix = ".json";

export class CniFabric implements Fabric {
  /** Undefined with a CNI network, because clients on that network bypass the holds. */
  readonly holds?: Holds;
  readonly #ports: CniFabricPorts;
  readonly #options: CniFabricOptions;
  /** The pending operation of each endpoint. Plugin commands for one endpoint run one at a time. */
  readonly #busy = new Map<string, Promise<unknown>>();
  #isSwept = false;

  constructor(ports: CniFabricPorts, options: CniFabricOptions) {
    this.#ports = ports;
    this.#options = options;
    if (options.network === undefined && ports.fabric.holds !== undefined) this.holds = ports.fabric.holds;
  }

  async attach(spec: EndpointSpec): Promise<Endpoint> {
    const endpoint = await this.#ports.fabric.attach(spec);
    try {
      // Replicas with a `networkMode` get no CNI interface: with host networking they need none, and an
      // isolated replica must not get another route out.
      if (spec.networkMode !== undefined || this.#options.network === undefined) return endpoint;
      await this.#serialize(spec.id, () => this.#add(endpoint));
      // A repeated attach reconciles the host, whose routing guard must admit the plugins' new links.
      return await this.#ports.fabric.attach(spec);
    } catch (error) {
      await this.detach(spec.id).catch((left: unknown) => {
        this.#ports.log.warn("could not clean up an endpoint after a failed attach", {
          endpoint: spec.id,
          detail: String(left),
        });
      });
      throw failed(`attach ${spec.id}`, error);
    }
  }

  async detach(id: string): Promise<void> {
    if (existsSync(this.#path(id))) {
      const endpoint = (await this.#ports.fabric.list()).find((one) => one.id === id);
      try {
        await this.#serialize(id, () => this.#remove(id, endpoint?.networkNamespace));
      } catch (error) {
        throw failed(`detach ${id}`, error);
      }
    }
    await this.#ports.fabric.detach(id);
  }

  async list(): Promise<readonly Endpoint[]> {
    const endpoints = await this.#ports.fabric.list();
    if (!this.#isSwept) {
      this.#isSwept = true;
      const known = new Set(endpoints.map(({ id }) => id));
      for (const id of this.#recorded()) if (!known.has(id)) void this.#sweep(id);
    }
    return endpoints;
  }

  async setAccess(access: FleetAccess): Promise<void> {
    await this.#ports.fabric.setAccess(access);
  }

  async setPrivatePorts(ports: ReadonlyMap<string, readonly PortSpec[]>): Promise<void> {
    await this.#ports.fabric.setPrivatePorts(ports);
  }

  async portHolder(place: HostPort, except?: string): Promise<string | undefined> {
    return this.#ports.fabric.portHolder(place, except);
  }

  async listeners(...query: Parameters<Fabric["listeners"]>): Promise<readonly Listener[]> {
    return this.#ports.fabric.listeners(...query);
  }

  async families(id: string): Promise<readonly AddressFamily[]> {
    return this.#ports.fabric.families(id);
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#busy.values());
    await this.#ports.fabric.close();
  }

  async #add({ id, networkNamespace }: Endpoint): Promise<void> {
    const { network } = this.#options;
    if (network === undefined) return;
    const namespace = namespaceKey(networkNamespace);
    const before = this.#read(id);
    if (before?.result !== undefined && before.namespace === namespace) return;
    if (before !== undefined) await this.#remove(id, networkNamespace);
    this.#write(id, { namespace, network });
    const result = await this.#ports.plugins.add(network, { id, networkNamespace });
    this.#write(id, { namespace, network, result });
  }

  async #remove(id: string, networkNamespace: string | undefined): Promise<void> {
    const record = this.#read(id);
    if (record !== undefined)
      await this.#ports.plugins.remove(record.network, { id, networkNamespace }, record.result);
    rmSync(this.#path(id), { force: true });
  }

  /** Runs DEL for an endpoint whose network namespace no longer exists, as after a reboot. */
  async #sweep(id: string): Promise<void> {
    await this.#serialize(id, () => this.#remove(id, undefined)).catch((error: unknown) => {
      this.#ports.log.warn("could not release the CNI resources of a lost endpoint", {
        endpoint: id,
        detail: String(error),
      });
    });
  }

  async #serialize(id: string, act: () => Promise<void>): Promise<void> {
    const before = this.#busy.get(id) ?? Promise.resolve();
    const turn = before.then(act, act);
    this.#busy.set(id, turn);
    try {
      await turn;
    } finally {
      if (this.#busy.get(id) === turn) this.#busy.delete(id);
    }
  }

  #recorded(): readonly string[] {
    const { statePath } = this.#options;
    if (!existsSync(statePath)) return [];
    return readdirSync(statePath)
      .filter((name) => name.endsWith(suffix))
      .map((name) => name.slice(0, -suffix.length));
  }

  /**
   * Returns undefined if the record is missing or corrupt. Only a power failure corrupts a record, and it
   * destroys the network namespace too.
   */
  #read(id: string): CniRecord | undefined {
    try {
      return v.parse(recordSchema, JSON.parse(readFileSync(this.#path(id), "utf8")));
    } catch {
      return undefined;
    }
  }

  #write(id: string, record: CniRecord): void {
    mkdirSync(this.#options.statePath, { recursive: true, mode: 0o700 });
    const path = this.#path(id);
    writeFileSync(`${path}.new`, JSON.stringify(record), { mode: 0o600 });
    renameSync(`${path}.new`, path);
  }

  #path(id: string): string {
    return join(this.#options.statePath, id + suffix);
  }
}

/**
 * Returns a unique key for a namespace. Inode numbers are reused after a reboot, so the key includes the
 * ctime.
 */
function namespaceKey(path: string): string {
  const { ino, ctimeMs } = statSync(path);
  return `${ino} ${ctimeMs}`;
}

function failed(attempt: string, error: unknown): FabricError {
  if (error instanceof FabricError) return error;
  const detail = errorMessage(error);
  return new FabricError(`${attempt}: ${detail}`, { code: "failed", detail }, { cause: error });
}
