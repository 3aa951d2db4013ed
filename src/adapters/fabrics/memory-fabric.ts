/** An in-memory fake of the fabric, for the simulator and tests. */
import { addressFamilies, type AddressFamily } from "../../model/network/endpoints.ts";
import type { Clock } from "../../ports/clock.ts";
import { MemoryClients, MemoryHolds } from "./memory-holds.ts";
import type { MemoryRoutes } from "./memory-overlay.ts";
import { formatIpv4, parseIpv4Range } from "../../model/network/ipv4-range.ts";
import { portsConflict, placeOf, type HostPort } from "../../model/network/host-port.ts";
import { anyPort, type PortSpec } from "../../model/deployment/spec.ts";
import {
  FabricError,
  type Endpoint,
  type EndpointSpec,
  type Fabric,
  type FleetAccess,
  type Listener,
} from "../../ports/fabric.ts";

interface Attachment {
  readonly spec: EndpointSpec;
  /** The IPv4 address changes once the node has a block. */
  endpoint: Endpoint;
  /** Sequence number of the endpoint on its node, used as the host part of its IPv4 address. */
  readonly host: number;
  readonly clients: MemoryClients;
}

/**
 * The network state of a simulated machine. Endpoints outlive the agent, so the simulation keeps this object,
 * and each agent run opens a `MemoryFabric` on it.
 */
export class MemoryNetwork {
  readonly attachments = new Map<string, Attachment>();
  /** Maps `port/protocol` to the name of a host process that holds it. */
  readonly foreignPorts = new Map<string, string>();
  /** Listening ports, by endpoint. */
  readonly listeners = new Map<string, readonly Listener[]>();
  access: FleetAccess | undefined;
  /** The private ports, by the endpoint's IPv6 address. */
  privatePorts: ReadonlyMap<string, readonly PortSpec[]> = new Map();
  nextHost = 2;
  nextChosenPort = 20_000;
  /** The clock of the latest `MemoryFabric`, which timestamps the clients' packets. */
  clock: Clock | undefined;
  /** Notifies the latest agent that a hold has queued a packet. */
  onHeld: (() => void) | undefined;

  /**
   * Opens a client's connection, and returns a function that closes it. `onDelivered` is called at once, or
   * when the endpoint's closed hold opens. A connection to a missing or detached endpoint is never delivered.
   */
  connect(endpointId: string, onDelivered: () => void): () => void {
    const clients = this.attachments.get(endpointId)?.clients;
    if (clients === undefined) return () => {};
    const notePacket = (): void => {
      if (clients.hold !== undefined) clients.usedAt = this.clock?.now() ?? 0;
    };
    const deliver = (): void => {
      notePacket();
      onDelivered();
    };
    clients.connections += 1;
    if (clients.hold === "closed") {
      notePacket();
      clients.held.add(deliver);
      this.onHeld?.();
    } else deliver();
    let isOpen = true;
    return () => {
      if (!isOpen) return;
      isOpen = false;
      clients.connections -= 1;
      if (!clients.held.delete(deliver)) notePacket();
    };
  }

  /** Simulates a power failure, which removes all interfaces. */
  losePower(): void {
    this.attachments.clear();
    this.access = undefined;
    this.privatePorts = new Map();
    this.onHeld = undefined;
  }
}

export class MemoryFabric implements Fabric {
  readonly holds: MemoryHolds;
  readonly #network: MemoryNetwork;
  readonly #routes: Pick<MemoryRoutes, "place">;

  constructor(ports: {
    readonly network: MemoryNetwork;
    readonly routes?: Pick<MemoryRoutes, "place">;
    readonly clock?: Clock;
  }) {
    ports.network.clock = ports.clock;
    this.holds = new MemoryHolds(ports.network, ports.clock);
    this.#network = ports.network;
    this.#routes = ports.routes ?? { place: undefined };
  }

  async attach(spec: EndpointSpec): Promise<Endpoint> {
    const { attachments } = this.#network;
    const known = attachments.get(spec.id);
    if (known !== undefined) return this.#endpointOf(known);
    this.#refuseTakenAddress(spec.ipv6);
    const chosenPorts: PortSpec[] = [];
    for (const port of spec.ports) {
      if (port.published !== anyPort) this.#refuseTakenPort(port, spec.ipv6);
      else chosenPorts.push({ ...port, published: this.#network.nextChosenPort++ });
    }
    const host = this.#network.nextHost++;
    const endpoint: Endpoint = {
      id: spec.id,
      networkNamespace: `/memory/netns/${spec.id}`,
      ipv6: spec.ipv6,
      ipv4: `10.210.${(host >> 8) & 255}.${host & 255}`,
      chosenPorts,
    };
    const made = {
      spec: { ...spec, ports: [...spec.ports, ...chosenPorts] },
      endpoint,
      host,
      clients: new MemoryClients(),
    };
    attachments.set(spec.id, made);
    return this.#placed(made);
  }

  #endpointOf(attachment: Attachment): Endpoint {
    const endpoint = this.#placed(attachment);
    return attachment.clients.hold === undefined ? endpoint : { ...endpoint, hasHold: true };
  }

  /**
   * Assigns an address from the node's block. The endpoint keeps that address even if the node later loses
   * the block.
   */
  #placed(attachment: Attachment): Endpoint {
    const { endpoint, host } = attachment;
    const { place } = this.#routes;
    if (endpoint.network !== undefined || place === undefined) return endpoint;
    const { base = 0, size = 1 } = parseIpv4Range(place.block) ?? {};
    const ipv4 = formatIpv4(base + (host % size));
    return (attachment.endpoint = { ...endpoint, ipv4, network: { ipv4 } });
  }

  async detach(id: string): Promise<void> {
    this.#network.attachments.delete(id);
  }

  async list(): Promise<readonly Endpoint[]> {
    return [...this.#network.attachments.values()].map((one) => this.#endpointOf(one));
  }

  async setAccess(access: FleetAccess): Promise<void> {
    this.#network.access = access;
  }

  async setPrivatePorts(ports: ReadonlyMap<string, readonly PortSpec[]>): Promise<void> {
    const attached = new Set(this.#network.attachments.values().map(({ spec }) => spec.ipv6));
    const kept = [...this.#network.privatePorts].filter(([ipv6]) => attached.has(ipv6));
    this.#network.privatePorts = new Map([...kept, ...ports]);
  }

  async portHolder(place: HostPort): Promise<string | undefined> {
    return this.#holderOf(place);
  }

  async listeners(id: string): Promise<readonly Listener[]> {
    return this.#network.attachments.has(id) ? (this.#network.listeners.get(id) ?? []) : [];
  }

  async families(id: string): Promise<readonly AddressFamily[]> {
    return this.#network.attachments.has(id) ? addressFamilies : [];
  }

  async close(): Promise<void> {
    this.holds.stop();
  }

  #holderOf(place: HostPort, isRival: (ipv6: string) => boolean = () => true): string | undefined {
    for (const { spec } of this.#network.attachments.values())
      if (isRival(spec.ipv6))
        for (const own of spec.ports)
          if (own.published !== undefined && portsConflict(placeOf(own), place)) return spec.owner;
    return this.#network.foreignPorts.get(`${place.port}/${place.protocol}`);
  }

  #refuseTakenAddress(address: string): void {
    for (const { spec } of this.#network.attachments.values())
      if (spec.ipv6 === address)
        throw new FabricError(`address ${address} is taken by ${spec.owner}`, {
          code: "address-taken",
          address,
          holder: spec.owner,
        });
  }

  /** In the overlay, replicas of one deployment may share a published port. */
  #refuseTakenPort(port: PortSpec, ipv6: string): void {
    const { published, protocol } = port;
    if (published === undefined) return;
    const deploymentOf = (address: string): string => address.split(":").slice(0, 6).join(":");
    const own = this.#routes.place === undefined ? undefined : deploymentOf(ipv6);
    const holder = this.#holderOf(placeOf(port), (other) => deploymentOf(other) !== own);
    if (holder === undefined) return;
    throw new FabricError(`port ${published}/${protocol} is taken by ${holder}`, {
      code: "port-taken",
      port: published,
      protocol,
      holder,
    });
  }
}
