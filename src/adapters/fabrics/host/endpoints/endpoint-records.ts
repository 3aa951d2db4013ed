/**
 * On-disk records of this node's endpoints. An endpoint is one replica's network namespace, addresses and
 * published ports. Its record is written before any kernel state is created, and removed after all of that
 * state is gone.
 */
import { mkdirSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { writeIfChanged } from "../../../../linux/files.ts";
import { destinations, networkModes, type PortSpec } from "../../../../model/deployment/spec.ts";
import type { EndpointAccess } from "../../../../model/network/endpoint-access.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import type { Endpoint } from "../../../../ports/fabric.ts";
import type { HoldSpec } from "../../../../ports/holds.ts";
import { canonicalIpv6, isIpv6 } from "../../../../linux/network/addresses.ts";

export interface EndpointRecord extends Omit<Endpoint, "network" | "hasHold">, EndpointAccess {
  /** The ports as published, including the automatically assigned ones. */
  readonly ports: readonly PortSpec[];
  /** As in `Fabric.setPrivatePorts`. */
  readonly privatePorts?: readonly PortSpec[];
  /** The replica's name, for messages (`EndpointSpec.owner`). */
  readonly owner: string;
  readonly countsAs?: string;
  /**
   * IPv4 address from the node's block, reachable from other machines. Differs from `ipv4` only if the
   * replica was already running when the node got the block. Such a replica has both addresses.
   */
  readonly fleetIpv4?: string;
  /** Set if the endpoint has a hold. */
  readonly hold?: Omit<HoldSpec, "id">;
}

export function addressesOf({ ipv4, ipv6, fleetIpv4 }: EndpointRecord): readonly string[] {
  return [...new Set([ipv6, ipv4, fleetIpv4 ?? ipv4])];
}

export function endpointOf(record: EndpointRecord): Endpoint {
  const { id, networkNamespace, ipv6, ipv4, chosenPorts, fleetIpv4, networkMode } = record;
  const endpoint = {
    id,
    networkNamespace,
    ipv6,
    ipv4,
    chosenPorts,
    ...omitUndefined({ networkMode, hasHold: record.hold && (true as const) }),
  };
  return fleetIpv4 === undefined ? endpoint : { ...endpoint, network: { ipv4: fleetIpv4 } };
}

const suffix = ".json";

export class EndpointRecords {
  readonly #directory: string;
  readonly #records = new Map<string, EndpointRecord>();
  #sorted: readonly EndpointRecord[] | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /**
   * Loads the records of a previous agent run. Corrupt files are deleted: the power failure that corrupted
   * them also destroyed their endpoints.
   */
  load(): void {
    this.#sorted = undefined;
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    for (const name of readdirSync(this.#directory)) {
      const path = join(this.#directory, name);
      const record = name.endsWith(suffix) ? parseRecord(readFileSync(path, "utf8")) : undefined;
      if (record === undefined) rmSync(path, { force: true });
      else this.#records.set(record.id, record);
    }
  }

  get(id: string): EndpointRecord | undefined {
    return this.#records.get(id);
  }

  /** Returns all records, sorted by ID. */
  all(): readonly EndpointRecord[] {
    return (this.#sorted ??= [...this.#records.keys()].toSorted().flatMap((id) => this.get(id) ?? []));
  }

  put(record: EndpointRecord): void {
    writeIfChanged(this.#path(record.id), JSON.stringify(record));
    this.#records.set(record.id, record);
    this.#sorted = undefined;
  }

  delete(id: string): void {
    rmSync(this.#path(id), { force: true });
    this.#records.delete(id);
    this.#sorted = undefined;
  }

  #path(id: string): string {
    return join(this.#directory, id + suffix);
  }
}

function parseRecord(text: string): EndpointRecord | undefined {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return undefined;
  }
  if (typeof value !== "object" || value === null) return undefined;
  const id = stringField(value, "id");
  const ipv4 = stringField(value, "ipv4");
  const ipv6 = stringField(value, "ipv6");
  const networkNamespace = stringField(value, "networkNamespace");
  if (id === undefined || ipv4 === undefined || ipv6 === undefined) return undefined;
  if (networkNamespace === undefined || !isIpv6(ipv6)) return undefined;
  const [ports, chosenPorts = [], privatePorts, hostPorts] = [
    "ports",
    "chosenPorts",
    "privatePorts",
    "hostPorts",
  ].map((name) => listField(value, name)?.flatMap((port) => parsePort(port) ?? []));
  if (ports === undefined) return undefined;
  const reach = listField(value, "reach")?.flatMap((text) => destinations.filter((one) => one === text));
  const owner = stringField(value, "owner") ?? id;
  const countsAs = stringField(value, "countsAs");
  const fleetIpv4 = stringField(value, "fleetIpv4");
  const networkMode = networkModes.find((mode) => mode === stringField(value, "networkMode"));
  const record = {
    id,
    ipv4,
    ipv6: canonicalIpv6(ipv6),
    networkNamespace,
    ports,
    chosenPorts,
    owner,
    ...omitUndefined({
      countsAs,
      networkMode,
      reach,
      hostPorts,
      privatePorts,
      hold: parseHold(Reflect.get(value, "hold")),
    }),
  };
  return fleetIpv4 === undefined ? record : { ...record, fleetIpv4 };
}

function parseHold(value: unknown): EndpointRecord["hold"] {
  if (typeof value !== "object" || value === null) return undefined;
  const metricsPort: unknown = Reflect.get(value, "metricsPort");
  return typeof metricsPort === "number" ? { metricsPort } : {};
}

function parsePort(value: unknown): PortSpec | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  if (!("container" in value) || typeof value.container !== "number") return undefined;
  const protocol = stringField(value, "protocol");
  if (protocol !== "tcp" && protocol !== "udp") return undefined;
  const port = { container: value.container, protocol } as const;
  if (!("published" in value) || typeof value.published !== "number") return port;
  const isLocal = "local" in value && value.local === true;
  const address = stringField(value, "address");
  return {
    ...port,
    published: value.published,
    ...(isLocal ? { local: true } : {}),
    ...omitUndefined({ address }),
  };
}

function listField(value: object, name: string): readonly unknown[] | undefined {
  const field: unknown = Reflect.get(value, name);
  return Array.isArray(field) ? field : undefined;
}

function stringField(value: object, name: string): string | undefined {
  const field: unknown = Reflect.get(value, name);
  return typeof field === "string" ? field : undefined;
}
