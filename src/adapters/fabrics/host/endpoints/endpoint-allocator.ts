/** Allocator of an endpoint's IPv4 addresses and automatically assigned published ports. */
import { join } from "node:path";
import { anyPort, type PortSpec } from "../../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import type { EndpointSpec } from "../../../../ports/fabric.ts";
import type { EndpointRecord, EndpointRecords } from "./endpoint-records.ts";
import { isInRange, type Ipv4Pool } from "./ipv4-pool.ts";
import type { PortClaims } from "./port-claims.ts";

export interface EndpointAllocatorPorts {
  readonly records: EndpointRecords;
  readonly pool: Ipv4Pool;
  /**
   * Returns the node's block of IPv4 addresses, or undefined if the node has no block yet. Without a block,
   * replicas get addresses that are valid only on this node.
   */
  readonly block: () => string | undefined;
}

export class EndpointAllocator {
  readonly #ports: EndpointAllocatorPorts;
  readonly #namespaces: string;

  constructor(ports: EndpointAllocatorPorts, options: { readonly statePath: string }) {
    this.#ports = ports;
    this.#namespaces = join(options.statePath, "netns");
  }

  /** Builds the record for `spec`. The IPv4 address of the previous record, `before`, is kept if possible. */
  recordOf(spec: EndpointSpec, claims: PortClaims, before: EndpointRecord | undefined): EndpointRecord {
    const { id, ipv6, owner, countsAs, networkMode, reach, hostPorts } = spec;
    const others = this.#ports.records.all().filter((record) => record.id !== id);
    const chosenPorts = claims.choose(spec, others);
    const ports = [...spec.ports.filter(({ published }) => published !== anyPort), ...chosenPorts];
    const block = this.#ports.block();
    const isKept = before !== undefined && (block === undefined || isInRange(before.ipv4, block));
    const ipv4 = isKept ? before.ipv4 : this.#allocate(block);
    const networkNamespace = join(this.#namespaces, id);
    const record = {
      id,
      ipv6,
      ipv4,
      networkNamespace,
      ports,
      chosenPorts,
      owner,
      ...omitUndefined({ countsAs, networkMode, reach, hostPorts }),
    };
    return block === undefined ? record : { ...record, fleetIpv4: ipv4 };
  }

  /**
   * Assigns an additional address from `block` to each endpoint that has none in that block. Returns the
   * affected records.
   */
  assignBlockAddresses(block: string): readonly EndpointRecord[] {
    const { records } = this.#ports;
    const outsideBlock = records
      .all()
      .filter(({ fleetIpv4 }) => fleetIpv4 === undefined || !isInRange(fleetIpv4, block));
    for (const record of outsideBlock) records.put({ ...record, fleetIpv4: this.#allocate(block) });
    return outsideBlock;
  }

  #allocate(block: string | undefined): string {
    const { pool, records } = this.#ports;
    const held = records.all().flatMap(({ ipv4, fleetIpv4 }) => [ipv4, fleetIpv4 ?? ipv4]);
    return pool.allocate(new Set(held), block);
  }
}

/** Returns true if the endpoint matches `spec`, ignoring the values that the node allocated. */
export function matchesSpec(record: EndpointRecord, spec: EndpointSpec): boolean {
  const explicitPorts = record.ports.filter(
    (port) => !record.chosenPorts.some((one) => Bun.deepEquals(one, port)),
  );
  const chosen = record.chosenPorts.map((port) => ({ ...port, published: anyPort }));
  if (record.ipv6 !== spec.ipv6 || record.networkMode !== spec.networkMode) return false;
  return Bun.deepEquals(keysOf([...explicitPorts, ...chosen]), keysOf(spec.ports));
}

function keysOf(ports: readonly PortSpec[]): readonly string[] {
  return ports
    .map(({ protocol, published, local, address, container }) =>
      [protocol, published ?? "-", container, local === true, address ?? "-"].join(" "),
    )
    .toSorted();
}
