/** Sends the fabric the addresses of the fleet's machines, their public ports, and the private ports of local replicas. */
import { isIP } from "node:net";
import * as v from "valibot";
import type { Instant } from "../../core/machine.ts";
import type { PortSpec } from "../../model/deployment/spec.ts";
import { portsOf } from "../../model/deployment/template.ts";
import { machineHosts } from "../../model/fleet/websocket-address.ts";
import type { NodeId } from "../../model/ids.ts";
import { machineIpv4, nodeAddress, replicaAddress } from "../../model/network/address.ts";
import { exposureKey, isOnEveryAddress, webPorts } from "../../model/network/exposure.ts";
import { isChosenFor, placeOf, portsConflict, type HostPort } from "../../model/network/host-port.ts";
import { claimedPlaces } from "../../model/network/port-claims.ts";
import { protocols } from "../../model/network/protocol.ts";
import { replicaGateway, type FleetAccess } from "../../ports/fabric.ts";
import { PersistedRecord } from "../turn/persisted-record.ts";
import { formatBlock } from "./blocks/address-blocks.ts";
import type { NetworkOptions, NetworkPorts } from "./network-ports.ts";
import { HostAddresses } from "./peers/host-addresses.ts";
import type { KnownReach, Openings } from "./services/known-reach.ts";

export interface MachineAccessPorts extends NetworkPorts {
  readonly reach: Pick<KnownReach, "openings">;
  readonly blockOf: (node: NodeId) => number | undefined;
  /** Called when a host name has got a new address. */
  readonly changed: () => void;
}

interface Inputs {
  readonly members: ReadonlyMap<NodeId, readonly string[]>;
  readonly interfaces: readonly string[];
  readonly openings: Openings;
  /** The public ports of local replicas. */
  readonly ownPorts: readonly HostPort[];
  readonly ownPrivate: readonly HostPort[];
}

export class MachineAccess {
  readonly #ports: MachineAccessPorts;
  readonly #options: NetworkOptions;
  readonly #hosts: HostAddresses;
  readonly #record: PersistedRecord<Record<string, string>>;
  /** The last known address of each advertised host name. At boot, replicas may start before a lookup ends. */
  #resolved: Record<string, string> = {};
  #members: Inputs["members"] | undefined;
  #interfaces: readonly string[] | undefined;
  #synced: { inputs?: Inputs; privatePorts?: ReadonlyMap<string, readonly PortSpec[]> } = {};

  constructor(ports: MachineAccessPorts, options: NetworkOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#hosts = new HostAddresses({ ...ports, lookUp: ports.machineNetwork.lookUp });
    const schema = v.record(v.string(), v.pipe(v.string(), v.ip()));
    this.#record = new PersistedRecord(ports, {
      key: "known-hosts",
      schema,
      subject: "the machines' addresses",
    });
  }

  async start(): Promise<void> {
    this.#resolved = (await this.#record.read()) ?? {};
  }

  close(): void {
    this.#record.close();
  }

  /** The time at which to call `fleetChanged` again. */
  get deadline(): Instant | undefined {
    return this.#hosts.deadline;
  }

  fleetChanged(): void {
    this.#members = undefined;
  }

  /** Makes the next `sync` read this machine's addresses, which change without an event. */
  rereadInterfaces(): void {
    this.#interfaces = undefined;
  }

  /** Sends the changes to the fabric. The fleet's cached members must have been loaded. */
  async sync(): Promise<void> {
    const { fabric, machineNetwork, promiseTable, reach } = this.#ports;
    const privatePorts = new Map<string, readonly PortSpec[]>();
    const ownPorts = new Map<string, HostPort>();
    for (const { terms, cohort, report } of promiseTable.entries()) {
      const ports = portsOf(terms.template).filter(({ published }) => published !== undefined);
      if (report.phase === "stopped" || ports.length === 0) continue;
      const { exposure } = cohort;
      const closed = ports.filter(
        (port) => exposure && isOnEveryAddress(port) && exposure[exposureKey(port)] !== "public",
      );
      // A stopping replica and its successor have one address.
      const address = replicaAddress(this.#options.fleetPrefix, terms.deployment, terms.replica);
      privatePorts.set(address, [...(privatePorts.get(address) ?? []), ...closed]);
      const open = [
        ...ports.filter((port) => !closed.includes(port)),
        ...(report.chosenPorts ?? []).filter((port) => !closed.some((one) => isChosenFor(one, port))),
      ].filter(({ local }) => local !== true);
      for (const place of claimedPlaces(open)) ownPorts.set(JSON.stringify(place), place);
    }
    const inputs = {
      members: (this.#members ??= this.#readMembers()),
      interfaces: (this.#interfaces ??= machineNetwork.addresses()),
      openings: reach.openings,
      ownPorts: [...ownPorts.values()],
      ownPrivate: [...privatePorts.values()].flat().map(placeOf),
    };
    const before = this.#synced;
    this.#synced = { inputs, privatePorts };
    try {
      await Promise.all([
        Bun.deepEquals(privatePorts, before.privatePorts) || fabric.setPrivatePorts(privatePorts),
        Bun.deepEquals(inputs, before.inputs) || fabric.setAccess(this.#accessOf(inputs)),
      ]);
    } catch (error) {
      this.#synced = {};
      throw error;
    }
  }

  /** Returns the addresses of each member, including dead members, whose machines may still run. */
  #readMembers(): Inputs["members"] {
    const { discovery, blockOf } = this.#ports;
    const names = new Set<string>();
    const resolved: Record<string, string> = {};
    const resolve = (host: string): string | readonly string[] => {
      if (isIP(host) !== 0) return host.includes("%") ? [] : host;
      names.add(host);
      const address = this.#hosts.of(host) ?? this.#resolved[host];
      return typeof address === "string" ? (resolved[host] = address) : [];
    };
    const members = new Map<NodeId, readonly string[]>();
    for (const { id, status, addresses, meta } of discovery.sample()) {
      if (status === "left") continue;
      const block = blockOf(id);
      members.set(id, [
        // An outbound-only node gossips the addresses of its relays.
        ...(meta.relays === undefined ? machineHosts(addresses).flatMap(resolve) : []),
        ...(meta.otherAddresses ?? []).flatMap(resolve),
        ...(block === undefined ? [] : [machineIpv4(formatBlock(block))]),
        nodeAddress(this.#options.fleetPrefix, id, "machine"),
      ]);
    }
    this.#hosts.keep(names);
    this.#resolved = resolved;
    this.#record.saveInBackground(() => (names.size === 0 ? undefined : resolved));
    return members;
  }

  #accessOf({ members, interfaces, openings, ownPorts, ownPrivate }: Inputs): FleetAccess {
    const { id } = this.#options;
    const { floatingIps, balanced, direct } = openings;
    // A floating IP may move to a machine on which this machine's ports are a host process's.
    const fixed = interfaces.filter((address) => !floatingIps.includes(address));
    const own = [...new Set([replicaGateway.ipv4, ...fixed, ...(members.get(id) ?? [])])];
    // Machines at different sites may have the same private address, which must not open a port of this machine.
    const foreign = (node: NodeId) => (members.get(node) ?? []).filter((address) => !own.includes(address));
    const others = [...members.keys()].flatMap(foreign);
    const isBalanced = (port: HostPort): boolean => balanced.some((one) => Bun.deepEquals(one, port));
    // With a partial view, a node does not know the ports of other nodes.
    const { isPartial } = this.#ports.discovery;
    const assumed = isPartial ? webPorts : [];
    // A direct port also forwards to a replica that is not ready, so it may be on any other machine.
    const dns = protocols.flatMap((protocol) => {
      const port = { port: 53, protocol };
      const claims = openings.private.filter(({ place }) => portsConflict(place, port));
      if (claims.some(({ nodes }) => !nodes) || ownPrivate.some((one) => portsConflict(one, port))) return [];
      return isPartial || claims.length > 0 ? at(own, port) : port;
    });
    return {
      machines: [...own, ...others, ...floatingIps],
      openPorts: [
        ...dns,
        ...balanced,
        ...direct.flatMap(({ nodes, ...port }) => at(nodes.flatMap(foreign), port)),
        ...ownPorts.flatMap((port) => (isBalanced(port) ? [] : at(own, port))),
        ...assumed.flatMap((port) => protocols.flatMap((protocol) => at(others, { port, protocol }))),
      ],
    };
  }
}

/** Returns the port at each of the addresses on which it is published. */
function at(addresses: readonly string[], port: HostPort): readonly HostPort[] {
  return addresses.flatMap((address) => ((port.address ?? address) === address ? { ...port, address } : []));
}
