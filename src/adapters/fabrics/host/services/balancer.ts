/**
 * The service load balancer of one node. Connections to a service's address or published port go to one of
 * the service's replicas.
 *
 * The balancer has its own nftables tables, one in the fabric and one in the host namespace, so rewriting
 * other tables does not affect services. Deployment changes update only set elements, through netlink. A
 * restarted agent adopts the existing elements. Elements of unknown services stay until `settled` signals
 * that all services have been set.
 */
import { join } from "node:path";
import { defined } from "../../../../model/assert.ts";
import type { DeploymentId, NodeId } from "../../../../model/ids.ts";
import { serviceAddress } from "../../../../model/network/address.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type {
  OverlayAlias,
  OverlayReplica,
  OverlayService,
  ServicePlace,
} from "../../../../ports/overlay.ts";
import { ipv4Bytes } from "../../../../linux/network/addresses.ts";
import { netlinkFamily } from "../../../../linux/network/netlink.ts";
import { freeRange } from "../kernel/uplink.ts";
import { readIpv4Routes } from "../../../../linux/network/route-tables.ts";
import { repairEach } from "../repair-steps.ts";
import { inheritedSlots, withoutBlocks, type InheritedSlots } from "./inherited-backends.ts";
import { ManagedTable, type NetfilterAccess } from "./managed-table.ts";
import { PublishedPorts, type HostNetfilterAccess } from "./published-ports.ts";
import { ServiceAddresses } from "./service-addresses.ts";
import { ServiceConnections } from "./conntrack-cleanup.ts";
import {
  hexPair,
  nearestChanges,
  replicaChanges,
  slotsIn,
  strayElements,
  waitingChanges,
} from "./service-elements.ts";
import { aliasSets, fabricSets, fabricTable, machineTable, conntrackTimeoutRules } from "./service-tables.ts";
import { arrangeSlots, replicasFor } from "./slots.ts";
import { aliasChanges, aliasElements, strayAliasElements, type AliasElements } from "./alias-elements.ts";

export interface BalancerPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly fabric: NetfilterAccess;
  readonly machine: HostNetfilterAccess;
}

export interface BalancerOptions {
  /** State directory, used by the balancer only. */
  readonly statePath: string;
  /** Name of both tables, unique on the machine. */
  readonly table: string;
  /**
   * Candidate ranges for service addresses. The first one that overlaps no network of the machine is used.
   */
  readonly ranges: readonly string[];
  /** Overrides both `ranges` and the range stored by a previous agent run. */
  readonly range?: string | undefined;
}

export const serviceRanges = ["10.223.0.0/16", "172.29.0.0/16", "192.168.224.0/20", "100.127.0.0/16"];

/** The node's identity and addresses, and the link between its host and fabric. */
export interface BalancerNode {
  readonly node: NodeId;
  /** The fleet's IPv6 prefix, as returned by `fleetPrefix`. */
  readonly fleetPrefix: string;
  /** The machine's end of the link to the fabric. */
  readonly link: string;
  /** The host's IPv4 address in the node's block. The IPv6 address is computed (`nodeAddress`). */
  readonly ipv4: string;
}

export class Balancer {
  readonly #fabric: ManagedTable;
  readonly #ports: PublishedPorts;
  readonly #addresses: ServiceAddresses;
  readonly #options: BalancerOptions;
  readonly #connections: ServiceConnections;
  readonly #services = new Map<DeploymentId, OverlayService>();
  /** The backend replicas for each service address, all in hexadecimal. */
  readonly #backends = new Map<string, ReadonlySet<string>>();
  readonly #aliases = new Map<string, OverlayAlias>();
  /** The same aliases, by hexadecimal address. */
  readonly #aliasElements = new Map<string, AliasElements>();
  #place: BalancerNode | undefined;
  #isSettled = false;
  /** Until `settled`: the slots as a previous agent run left them, and the services and aliases that were set since. */
  #inherited: readonly InheritedSlots[] | undefined;
  readonly #setIds = new Set<string>();
  /** Counts the changes of the desired state. Only such a change can leave elements for `#sweep`. */
  #changes = 0;
  #sweptChanges: number | undefined;

  constructor(ports: BalancerPorts, options: BalancerOptions) {
    this.#options = options;
    this.#fabric = new ManagedTable(ports.fabric, {
      table: options.table,
      sets: [...Object.values(fabricSets).flat(), ...Object.values(aliasSets)],
    });
    this.#ports = new PublishedPorts(ports.machine, options.table);
    this.#connections = new ServiceConnections({
      ...ports,
      socket: ports.fabric.openNetlink(netlinkFamily.netfilter),
      replicasOf: (service) => this.#replicasOf(service),
      aliasAt: (address) => this.#aliasElements.get(address),
    });
    this.#addresses = new ServiceAddresses(
      join(options.statePath, "addresses"),
      () => defined(freeRange(options.ranges, readIpv4Routes()), "a range of service addresses"),
      options.range,
    );
  }

  /** The IPv4 service range, such as `10.223.0.0/16`. The host routes it into the fabric. */
  get range(): string {
    return this.#addresses.range;
  }

  /** Writes both tables. Call this first, and again whenever `place` changes. */
  async join(place: BalancerNode): Promise<void> {
    const options = { ...place, table: this.#options.table, range: this.range };
    this.#place = place;
    const [fabric, machine] = [fabricTable(options), machineTable(options)];
    await Promise.all([
      this.#fabric.write(fabric + conntrackTimeoutRules(options, "fabric"), fabric),
      this.#ports.write(machine + conntrackTimeoutRules(options, "machine"), machine),
    ]);
    this.#changes++;
  }

  async applyAccess(): Promise<void> {
    await this.#ports.applyAccess();
  }

  async setService(service: OverlayService): Promise<ServicePlace> {
    const { node } = defined(this.#place, "the balancer, which must be joined before a service is set");
    const { deployment, name, clientsWait = false } = service;
    const ipv4 = this.#addressOf(deployment);
    const addresses = { ipv4, ipv6: service.ipv6 };
    const before = this.#slotsOf(addresses);
    this.#services.set(deployment, service);
    if (!this.#isSettled) this.#setIds.add(deployment);
    this.#changes++;
    const slots = arrangeSlots(
      before[1],
      replicasFor(node, service.replicas),
      (replica) => hexPair(replica)[1],
    ).map((replica) => ({ ...replica, isOwn: replica.node === node }));
    const nearest = service.prefersOwn === true ? slots.find(({ isOwn }) => isOwn) : undefined;
    const changes = [
      ...replicaChanges((set) => this.#fabric.of(set), addresses, slots),
      ...nearestChanges(addresses, nearest),
      ...waitingChanges(addresses, clientsWait),
    ];
    await this.#fabric.change(`update the backends of ${name}`, changes);
    await this.#ports.set(addresses, service, (id) => this.#addressOf(id));
    const replicas = new Set(service.replicas.flatMap(hexPair));
    for (const address of hexPair(addresses)) this.#backends.set(address, replicas);
    const removed = new Set(before.flat()).difference(replicas);
    if (removed.size === 0) return { ipv4 };
    // The node of a sleeping replica may be holding SYNs, which the replica's stop would reset.
    if (clientsWait) await this.#connections.abandon(removed);
    else this.#connections.scanSoon();
    return { ipv4 };
  }

  async removeService(deployment: DeploymentId): Promise<void> {
    const service = this.#services.get(deployment);
    if (service === undefined) return;
    const { name, ipv6 } = service;
    await this.setService({ deployment, name, ipv6, replicas: [], ports: [] });
    this.#services.delete(deployment);
    this.#addresses.release(deployment);
    this.#changes++;
    const ipv4 = this.#addresses.of(deployment, () => true);
    for (const address of hexPair({ ...service, ipv4 })) this.#backends.delete(address);
  }

  async setAlias(alias: OverlayAlias): Promise<ServicePlace> {
    const { node } = defined(this.#place, "the balancer, which must be joined before an alias is set");
    const ipv4 = this.#addressOf(alias.id);
    const elements = aliasElements(alias, ipv4, node);
    const before = this.#aliasElements.get(elements.address);
    this.#aliases.set(alias.id, alias);
    if (!this.#isSettled) this.#setIds.add(alias.id);
    this.#changes++;
    this.#aliasElements.set(elements.address, elements);
    for (const changes of aliasChanges((set) => this.#fabric.of(set), elements, before))
      await this.#fabric.change(`update the backends of the alias ${alias.name}`, changes);
    const removed = before?.replicas.difference(elements.replicas) ?? new Set<string>();
    if (alias.clientsWait === true && removed.size > 0) await this.#connections.abandon(removed);
    else if (before?.replicas.size !== 0) this.#connections.scanSoon();
    return { ipv4 };
  }

  async removeAlias(id: string): Promise<void> {
    const alias = this.#aliases.get(id);
    if (alias === undefined) return;
    const { ipv4 } = await this.setAlias({ id, name: alias.name, ports: [], replicas: [] });
    this.#aliases.delete(id);
    this.#addresses.release(id);
    this.#changes++;
    this.#aliasElements.delete(ipv4Bytes(ipv4).toString("hex"));
  }

  /** Reads the current backends of a service's IPv6 address from the kernel. Addresses are in hexadecimal. */
  backendsOf(service: string): readonly string[] {
    const sets = [fabricSets.count[1], fabricSets.slot[1]];
    const found = new Map<string, ReadonlyMap<string, string>>(
      sets.map((set) => [set, this.#fabric.list(set)]),
    );
    return slotsIn((set) => found.get(set) ?? new Map(), service);
  }

  /**
   * Deletes the conntrack entries of unanswered connection attempts to `replicas`, which will never respond,
   * for example because their machine is dead. The clients' retries then reach another replica. Call this
   * before the routes to `replicas` are removed.
   */
  async abandon(replicas: readonly OverlayReplica[]): Promise<void> {
    if (replicas.length > 0) await this.#connections.abandon(new Set(replicas.flatMap(hexPair)));
  }

  /** Leaves out the replicas in these blocks from the services and aliases that only a previous agent run has set. */
  async setDeadBlocks(blocks: readonly string[]): Promise<void> {
    if (this.#isSettled) return;
    const { fleetPrefix } = defined(this.#place, "the balancer, which must be joined before blocks are set");
    const inherited = [...this.#addresses.all].flatMap(([id, ipv4]) =>
      !this.#setIds.has(id) ? [hexPair({ ipv4, ipv6: serviceAddress(fleetPrefix, id) })] : [],
    );
    this.#inherited ??= inheritedSlots((set) => this.#fabric.of(set), inherited);
    const owners = new Set(inherited.map(([ipv4]) => ipv4));
    const changes = this.#inherited.flatMap((slots) =>
      owners.has(slots.owner) ? withoutBlocks(slots, blocks) : [],
    );
    await this.#fabric.change("update the backends of a previous agent", changes);
  }

  /** Signals that all services have been set, and removes leftover services of the previous agent run. */
  async settled(): Promise<void> {
    this.#isSettled = true;
    this.#inherited = undefined;
    this.#setIds.clear();
    this.#connections.scanSoon();
    await this.#sweep();
  }

  /**
   * Undoes external changes, and returns a human-readable description of each. Call this every few seconds.
   */
  async reconcile(): Promise<readonly string[]> {
    if (this.#place === undefined) return [];
    const repairFabric = async (): Promise<readonly string[]> => {
      const repairs = await this.#fabric.repair();
      if (repairs.length > 0) this.#connections.scanSoon();
      if (this.#isSettled && this.#sweptChanges !== this.#changes) await this.#sweep();
      return repairs;
    };
    const compactAddresses = (): readonly string[] => {
      if (this.#isSettled) this.#addresses.compact((id) => this.#has(id));
      return [];
    };
    return repairEach([repairFabric, () => this.#ports.repair(), compactAddresses]);
  }

  /** Deletes both tables. Used when the node leaves the fleet. */
  async remove(): Promise<void> {
    await Promise.all([this.#fabric.remove(), this.#ports.remove()]);
  }

  /** Closes the sockets. Services keep working. */
  close(): void {
    this.#connections.close();
    this.#fabric.close();
    this.#ports.close();
  }

  #addressOf(id: string): string {
    return this.#addresses.of(id, (other) => this.#has(other));
  }

  #has(id: string): boolean {
    return this.#services.has(id) || this.#aliases.has(id);
  }

  #slotsOf(
    addresses: ServicePlace & { readonly ipv6: string },
  ): readonly [readonly string[], readonly string[]] {
    const [four, six] = hexPair(addresses);
    const of = (set: string): ReadonlyMap<string, string> => this.#fabric.of(set);
    return [slotsIn(of, four), slotsIn(of, six)];
  }

  #replicasOf(service: string): ReadonlySet<string> | undefined {
    const isOfServices = service.length === 8 ? this.#addresses.includes(service) : this.#isComputed(service);
    return this.#backends.get(service) ?? (isOfServices && this.#isSettled ? new Set() : undefined);
  }

  #isComputed(ipv6: string): boolean {
    return ipv6.startsWith(this.#place?.fleetPrefix ?? "-") && ipv6.endsWith("ffffffff");
  }

  /** Removes the elements that belong to no service. */
  async #sweep(): Promise<void> {
    const changes = this.#changes;
    const slots = new Map<string, number>();
    const own = new Set<string>();
    for (const { deployment, ipv6, replicas } of this.#services.values()) {
      const ipv4 = this.#addresses.of(deployment, () => true);
      const held = this.#slotsOf({ ipv4, ipv6 });
      hexPair({ ipv4, ipv6 }).forEach((address, version) =>
        slots.set(address, held[version === 0 ? 0 : 1].length),
      );
      for (const replica of replicas)
        if (replica.node === this.#place?.node) for (const address of hexPair(replica)) own.add(address);
    }
    for (const alias of this.#aliasElements.values()) {
      for (const [key, backends] of alias.backends) slots.set(key, backends.length);
      for (const address of alias.own) own.add(address);
    }
    const of = (set: string): ReadonlyMap<string, string> => this.#fabric.of(set);
    const strays = [...strayElements(of, slots, own), ...strayAliasElements(of, slots)];
    await this.#fabric.change("remove stale service elements", strays);
    await this.#ports.sweep();
    this.#sweptChanges = changes;
  }
}
