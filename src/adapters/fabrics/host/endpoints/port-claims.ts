/**
 * Conflict checks for the ports and addresses that a new replica wants on this node. A port may already be
 * used by another replica, a host process or another fleet's agent.
 */
import { causeText } from "../../../../model/causes/cause.ts";
import {
  portsConflict,
  placeOf,
  formatHostPort,
  type HostPort,
} from "../../../../model/network/host-port.ts";
import { anyPort, type PortSpec } from "../../../../model/deployment/spec.ts";
import { FabricError, type EndpointSpec } from "../../../../ports/fabric.ts";
import { ipv6Bytes } from "../../../../linux/network/addresses.ts";
import type { EndpointRecord } from "./endpoint-records.ts";
import type { NetworkCalls } from "../../../../linux/network/network-syscalls.ts";
import { listenerName } from "../kernel/listening-sockets.ts";
import { tablePrefix } from "../kernel-names.ts";
import type { PacketFilter } from "../kernel/packet-filter.ts";
import { machineSets } from "../services/service-tables.ts";

export interface PortClaimsPorts {
  readonly libc: NetworkCalls;
  readonly packetFilter: PacketFilter;
}

/**
 * The range avoids ephemeral ports (32768 and up) and the ports that other orchestrators usually publish
 * (30000 and up).
 */
const chosenFirst = 20_000;
const chosenCount = 10_000;

export class PortClaims {
  readonly #ports: PortClaimsPorts;
  readonly #table: string;

  constructor(ports: PortClaimsPorts, options: { readonly table: string }) {
    this.#ports = ports;
    this.#table = options.table;
  }

  /**
   * Throws FabricError if a port or address in `spec` is already in use. Addresses must be in canonical form.
   * If `isBalanced`, replicas of one deployment may share a published port, whose traffic is load-balanced
   * across them.
   */
  rejectConflicts(spec: EndpointSpec, records: readonly EndpointRecord[], isBalanced: boolean): void {
    const others = records.filter(({ id }) => id !== spec.id);
    const duplicate = others.find((other) => other.ipv6 === spec.ipv6);
    if (duplicate !== undefined)
      throw new FabricError(
        `attach ${spec.id}: ${causeText("address-taken", { address: spec.ipv6, other: duplicate.owner })}`,
        {
          code: "address-taken",
          address: spec.ipv6,
          holder: duplicate.owner,
        },
      );
    const numbers = new Set(spec.ports.flatMap(({ published }) => published ?? []));
    const competitors = others
      .filter(
        (one) => one.networkMode === "host" || one.ports.some(({ published = -1 }) => numbers.has(published)),
      )
      .filter(({ ipv6 }) => !isBalanced || deploymentOf(ipv6) !== deploymentOf(spec.ipv6));
    const seen = new Set<string>();
    for (const port of spec.ports) {
      const { published, protocol } = port;
      if (published === undefined || published === anyPort) continue;
      const place = placeOf(port);
      const key = formatHostPort(place);
      const holder = seen.has(key) ? `${spec.owner} itself` : this.holder(place, competitors);
      seen.add(key);
      if (holder !== undefined)
        throw new FabricError(`attach ${spec.id}: ${causeText("port-taken", { port: key, other: holder })}`, {
          code: "port-taken",
          port: published,
          protocol,
          holder,
        });
    }
  }

  /**
   * Picks a free host port for each port in `spec` that is published as `anyPort`. The search starts at a
   * hash of the replica's address and port, so a replica gets the same port after a reboot, and on any node
   * where that port is free.
   */
  choose(spec: EndpointSpec, others: readonly EndpointRecord[]): readonly PortSpec[] {
    const taken = new Set(spec.ports.map(({ protocol, published }) => `${protocol} ${published}`));
    return spec.ports
      .filter(({ published }) => published === anyPort)
      .map((port) => {
        const { container, protocol } = port;
        const hash = Bun.hash.crc32(`${spec.ipv6} ${container} ${protocol}`);
        for (let step = 0; step < chosenCount; step += 1) {
          const published = chosenFirst + ((hash + step) % chosenCount);
          const key = `${protocol} ${published}`;
          if (taken.has(key) || this.holder({ port: published, protocol }, others) !== undefined) continue;
          taken.add(key);
          return { ...port, published };
        }
        throw new Error(
          `cannot publish container port ${container}/${protocol}: all host ports from ${chosenFirst} to ${chosenFirst + chosenCount - 1} are in use`,
        );
      });
  }

  /** Returns a human-readable name for the holder of the port, or undefined if the port is free. */
  holder(place: HostPort, records: readonly EndpointRecord[], except?: string): string | undefined {
    // A listening host process counts as the holder even if a replica also publishes the port.
    const program = listenerName(this.#ports.libc, place, except);
    // The process may belong to a replica that uses host networking.
    if (program !== undefined) return records.find((record) => usesHostPort(record, place))?.owner ?? program;
    const own = records.find((record) =>
      record.ports.some((held) => held.published === place.port && portsConflict(placeOf(held), place)),
    );
    return own?.owner ?? this.#otherFleet(place);
  }

  /**
   * Checks the nftables tables of other fleets' agents on this machine. Those agents publish ports with DNAT,
   * so there is no listening socket to find.
   */
  #otherFleet(place: HostPort): string | undefined {
    const { packetFilter } = this.#ports;
    const { port, protocol, address } = place;
    const onAll = ["publish4", "private4", machineSets.port[0], machineSets.privatePort[0]];
    const version = address?.includes(":") === true ? 1 : 0;
    const onOne =
      address === undefined ? [] : [`${protocol}${[4, 6][version]}`, machineSets.at[protocol][version]];
    const table = packetFilter
      .tables()
      .filter((name) => name.startsWith(tablePrefix) && !name.startsWith(this.#table))
      .find(
        (name) =>
          onAll.some((map) => packetFilter.publishes(name, map, { port, protocol })) ||
          onOne.some((map) => packetFilter.publishes(name, map, place)),
      );
    return table === undefined ? undefined : `another fleet's agent on this machine (table inet ${table})`;
  }
}

function usesHostPort({ networkMode, ports }: EndpointRecord, { port, protocol }: HostPort): boolean {
  return networkMode === "host" && ports.some((own) => own.container === port && own.protocol === protocol);
}

/**
 * Returns the address prefix that all replicas of a deployment share: all but the last four bytes (see
 * `replicaAddress`).
 */
function deploymentOf(ipv6: string): string {
  return ipv6Bytes(ipv6).toString("hex", 0, 12);
}
