/**
 * Another fabric, and beside what it makes, one more interface in each replica by CNI plugins. Addresses that name
 * replicas and published ports stay the other fabric's.
 *
 * Beside and not instead: a replica's address is computed and known before it runs,
 * and published ports are refused by who has them.
 * A plugin that makes the whole network does neither.
 * One list serves all replicas of a node.
 *
 * A record is written before the first plugin runs and removed after the last one has undone its part:
 * plugins keep addresses and rules outside of the namespace, which neither the agent's death nor the machine's ends.
 * It holds the list of then, so an agent with another list, or none, still cleans up.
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
import type { AddressFamily } from "../../../model/network/endpoints.ts";
import type { PortPlace } from "../../../model/network/port-place.ts";
import {
  FabricError,
  type Endpoint,
  type EndpointSpec,
  type Fabric,
  type Listener,
} from "../../../ports/fabric.ts";
import type { Logger } from "../../../ports/logger.ts";
import { networkSchema, type CniNetwork } from "./cni-network.ts";
import type { CniPlugins } from "./cni-plugins.ts";

export interface CniFabricPorts {
  readonly fabric: Fabric;
  readonly plugins: CniPlugins;
  readonly log: Logger;
}

export interface CniFabricOptions {
  /** A directory of this fabric alone. */
  readonly statePath: string;
  /** Undefined: no more interfaces are made; those that there are go as they came. */
  readonly network: CniNetwork | undefined;
}

/**
 * `namespace` tells one network namespace from the next one at the same path;
 * without a result not all plugins have answered.
 */
const recordSchema = v.object({
  namespace: v.string(),
  /** As it was then: what is undone is what was done, whatever the file says by now. */
  network: networkSchema,
  result: v.exactOptional(v.record(v.string(), v.unknown())),
});
type CniRecord = v.InferOutput<typeof recordSchema>;

const suffix = ".json";

export class CniFabric implements Fabric {
  readonly #ports: CniFabricPorts;
  readonly #options: CniFabricOptions;
  /** By endpoint: plugins run for one command at a time. */
  readonly #busy = new Map<string, Promise<unknown>>();
  #isSwept = false;

  constructor(ports: CniFabricPorts, options: CniFabricOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  async attach(spec: EndpointSpec): Promise<Endpoint> {
    const endpoint = await this.#ports.fabric.attach(spec);
    try {
      // With a network of another kind it has no use for more, or must not have any.
      if (spec.networkMode === undefined) await this.#oneByOne(spec.id, () => this.#add(endpoint));
      return endpoint;
    } catch (error) {
      await this.detach(spec.id).catch((left: unknown) => {
        this.#ports.log.warn("an endpoint that failed is not undone yet", {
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
        await this.#oneByOne(id, () => this.#remove(id, endpoint?.networkNamespace));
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

  async portHolder(place: PortPlace, except?: string): Promise<string | undefined> {
    return this.#ports.fabric.portHolder(place, except);
  }

  async listeners(id: string): Promise<readonly Listener[]> {
    return this.#ports.fabric.listeners(id);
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

  /** The endpoint went with the machine's power. */
  async #sweep(id: string): Promise<void> {
    await this.#oneByOne(id, () => this.#remove(id, undefined)).catch((error: unknown) => {
      this.#ports.log.warn("what CNI plugins keep for a lost endpoint is not released", {
        endpoint: id,
        detail: String(error),
      });
    });
  }

  async #oneByOne(id: string, act: () => Promise<void>): Promise<void> {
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

  /** Undefined too for one that a power cut damaged: the namespace went with the same cut. */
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

/** Numbers of namespaces are used again after a start of the machine, but not together with the time. */
function namespaceKey(path: string): string {
  const { ino, ctimeMs } = statSync(path);
  return `${ino} ${ctimeMs}`;
}

function failed(attempt: string, error: unknown): FabricError {
  if (error instanceof FabricError) return error;
  const detail = errorMessage(error);
  return new FabricError(`${attempt}: ${detail}`, { code: "failed", detail }, { cause: error });
}
