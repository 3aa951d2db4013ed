/**
 * Replica networking on one node, using only the kernel: a network namespace and a routed veth pair for each
 * replica (its "endpoint"), and nftables DNAT for published ports. Traffic to other nodes is handled by the
 * overlay.
 *
 * The fabric, a separate namespace (see `ManagedFabric`), lies between the host and its replicas. Replicas
 * reach each other there, so the host needs only one interface and one nftables table. An endpoint's on-disk
 * record is written first and removed last, so leftovers from a crash can be listed and detached. Several
 * agents can share a machine: each derives the names of its table and links, and its interface group, from
 * its own `key`.
 *
 * - Links, addresses and routes are configured through netlink: 2 to 3 ms per endpoint, against 10 ms with
 *   `ip` and 30 ms with CNI plugins. These calls block the event loop. The thread enters another namespace
 *   only for one synchronous function, and an assertion checks that it gets back.
 * - Veth pairs are routed, without a bridge. There is no MAC learning or flooding, and policy is enforced in
 *   routing.
 * - nftables is configured with `nft`. Updates change single elements, and the whole table is rewritten when
 *   the agent starts.
 * - Masquerading is used only where replies could not otherwise return: for loopback sources and hairpin
 *   connections.
 * - Conntrack entries are deleted by replica address. Deleting them by port alone would break other
 *   connections.
 * - A host firewall that drops forwarded packets blocks replicas, because no table can accept a packet that
 *   another drops. Muster reports such a firewall and never changes it.
 */
import { join } from "node:path";
import { assert } from "../../../model/assert.ts";
import type { PortSpec } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { AddressFamily } from "../../../model/network/endpoints.ts";
import { exposureKey } from "../../../model/network/exposure.ts";
import type { HostPort } from "../../../model/network/host-port.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Endpoint, EndpointSpec, Fabric, FleetAccess, Listener } from "../../../ports/fabric.ts";
import type { Holds } from "../../../ports/holds.ts";
import type { Logger } from "../../../ports/logger.ts";
import { canonicalIpv6, isIpv6 } from "../../../linux/network/addresses.ts";
import { EndpointAllocator, matchesSpec } from "./endpoints/endpoint-allocator.ts";
import { EndpointRecords, endpointOf, type EndpointRecord } from "./endpoints/endpoint-records.ts";
import { removeEndpoint } from "./endpoints/endpoint-removal.ts";
import { failed } from "./fabric-failure.ts";
import { OverlayAddressesFile } from "./overlay-addresses.ts";
import type { KernelHandles } from "./kernel-handles.ts";
import { Ipv4Pool } from "./endpoints/ipv4-pool.ts";
import { ManagedFabric, type FabricDns } from "./managed-fabric.ts";
import { runNft } from "./nft-table.ts";
import { hostNetworkRules } from "./host-network-mode.ts";
import type { Protocol } from "../../../model/network/protocol.ts";

export interface HostFabricPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** If undefined, replicas send their DNS queries to the host. */
  readonly names?: FabricDns;
}

export interface HostFabricOptions {
  /** State directory, used by this fabric only. */
  readonly statePath: string;
  /** Eight hexadecimal digits, fixed for the node's lifetime and unique among the agents on the machine. */
  readonly key: string;
  /** The agent's own ports, which replicas must not reach. */
  readonly closedPorts: readonly number[];
  /**
   * Candidate ranges for node-local addresses, such as `10.210.0.0/16`. The first one that overlaps no
   * network of the machine is used.
   */
  readonly ipv4Ranges: readonly string[];
  /** Path of the machine's resolv.conf(5). */
  readonly resolverPath: string;
  /** Whether the forwarding that Muster enables may also route between the machine's networks. Default: `off`. */
  readonly routing?: "on" | "off";
}

export const hostFabricDefaults = {
  ipv4Ranges: ["10.210.0.0/16", "172.30.0.0/16", "192.168.208.0/20", "100.126.0.0/16"],
  resolverPath: "/etc/resolv.conf",
} as const;

const idPattern = /^[a-z0-9][a-z0-9.-]{0,126}$/;
const keyPattern = /^[0-9a-f]{8}$/;

export class HostFabric implements Fabric {
  readonly #clock: Clock;
  readonly #key: string;
  readonly #records: EndpointRecords;
  readonly #place: OverlayAddressesFile;
  readonly #allocator: EndpointAllocator;
  /** Creates, repairs and removes the fabric namespace, which both the replicas and the overlay use. */
  readonly managed: ManagedFabric;
  readonly holds: Holds;
  #privatePorts: ReadonlyMap<string, readonly PortSpec[]> = new Map();

  constructor(ports: HostFabricPorts, options: HostFabricOptions) {
    assert(keyPattern.test(options.key), "a fabric's key has eight hexadecimal digits");
    this.#clock = ports.clock;
    this.#key = options.key;
    const inState = (name: string): string => join(options.statePath, name);
    const records = new EndpointRecords(inState("endpoints"));
    const place = new OverlayAddressesFile(inState("place.json"));
    const pool = new Ipv4Pool({ key: options.key, ranges: options.ipv4Ranges, path: inState("last-ipv4") });
    const allocator = new EndpointAllocator({ records, pool, block: () => place.place?.block }, options);
    this.#records = records;
    this.#place = place;
    this.#allocator = allocator;
    this.managed = new ManagedFabric({ ...ports, records, place, allocator }, options);
    this.holds = this.managed.holds;
  }

  async attach(requested: EndpointSpec): Promise<Endpoint> {
    if (!idPattern.test(requested.id) || !isIpv6(requested.ipv6))
      throw failed(
        `attach ${requested.id}`,
        new Error(
          idPattern.test(requested.id) ? `invalid IPv6 address ${requested.ipv6}` : "invalid endpoint ID",
        ),
      );
    const spec = { ...requested, ipv6: canonicalIpv6(requested.ipv6) };
    const kernel = this.managed.kernel();
    await this.managed.prepareMachine();
    const before = this.#records.get(spec.id);
    if (before !== undefined) {
      if (matchesSpec(before, spec) && isIntact(before, kernel)) {
        await this.managed.upkeep.reconcile();
        return endpointOf(before);
      }
      await removeEndpoint(before, kernel, this.#clock);
    }
    await kernel.space.waitForRemoval();
    // Do not await between checking for conflicts and storing the record, or two endpoints could claim the
    // same port.
    let record: EndpointRecord;
    try {
      kernel.claims.rejectConflicts(spec, this.#records.all(), this.#place.place !== undefined);
      const privatePorts = this.#privatePorts.get(spec.ipv6) ?? before?.privatePorts;
      record = {
        ...this.#allocator.recordOf(spec, kernel.claims, before),
        ...omitUndefined({ privatePorts }),
      };
      this.#records.put(record);
    } catch (error) {
      this.#records.delete(spec.id);
      await this.managed.removeIfUnused().catch(() => {});
      throw failed(`attach ${spec.id}`, error);
    }
    let published: Promise<unknown> = Promise.resolve();
    try {
      const mtuBytes = this.managed.ensureNamespace(kernel);
      // `nft` runs in child processes, so start it first and create the links in the meantime.
      published = Promise.all([kernel.table.publish(record), kernel.space.ensureFilter()]);
      published.catch(() => {});
      await this.managed.replicasChanged();
      if (before?.hold !== undefined) await this.managed.holds.reconcile();
      kernel.wiring.wire(record, mtuBytes);
      if (record.networkMode === "host")
        await kernel.namespaces.within(record.networkNamespace, () => runNft(hostNetworkRules(this.#key)));
      // The removal of the last endpoint may have disabled forwarding before the record was stored.
      await Promise.all([published, this.managed.serveDns(kernel), this.managed.prepareMachine()]);
      this.managed.upkeep.scheduleNext();
      return endpointOf(record);
    } catch (error) {
      await published.catch(() => {});
      await removeEndpoint(record, kernel, this.#clock);
      this.#records.delete(record.id);
      await this.managed.removeIfUnused();
      throw failed(`attach ${spec.id}`, error);
    }
  }

  async detach(id: string): Promise<void> {
    const kernel = this.managed.kernel();
    const record = this.#records.get(id);
    if (record === undefined) return;
    try {
      await removeEndpoint(record, kernel, this.#clock);
      this.#records.delete(id);
      if (record.hold !== undefined) await this.managed.holds.reconcile();
      await Promise.all([this.managed.replicasChanged(), kernel.space.applyAccess()]);
      await this.managed.removeIfUnused();
    } catch (error) {
      throw failed(`detach ${id}`, error);
    }
  }

  async list(): Promise<readonly Endpoint[]> {
    this.managed.kernel();
    return this.#records.all().map(endpointOf);
  }

  async setAccess(access: FleetAccess): Promise<void> {
    await this.managed.setAccess(access);
  }

  async setPrivatePorts(ports: ReadonlyMap<string, readonly PortSpec[]>): Promise<void> {
    this.#privatePorts = new Map([...ports].map(([ipv6, own]) => [canonicalIpv6(ipv6), own]));
    if (ports.size === 0) return;
    const { table } = this.managed.kernel();
    const changed = this.#records.all().flatMap((record) => {
      const { privatePorts: before = [] } = record;
      const privatePorts = this.#privatePorts.get(record.ipv6) ?? before;
      const keysOf = (list: readonly PortSpec[]): string => list.map(exposureKey).join();
      return keysOf(privatePorts) === keysOf(before) ? [] : [{ ...record, privatePorts }];
    });
    for (const record of changed) this.#records.put(record);
    if (changed.length > 0) await table.republish(changed);
  }

  async portHolder(place: HostPort, except?: string): Promise<string | undefined> {
    return this.managed.kernel().claims.holder(place, this.#records.all(), except);
  }

  async listeners(id: string, { withLoopback = false } = {}): Promise<readonly Listener[]> {
    const record = this.#records.get(id);
    if (record === undefined) return [];
    // Query only the protocols in use, because the kernel scans all sockets of the machine for each one.
    const protocols = new Set<Protocol>(["tcp", ...record.ports.map(({ protocol }) => protocol)]);
    if (record.hold !== undefined) protocols.add("udp");
    const inside = record.networkMode === "host" ? undefined : record.networkNamespace;
    const listeners = this.managed
      .kernel()
      .listenersIn(inside, [...protocols])
      .filter(({ families }) => withLoopback || families.length > 0);
    if (inside !== undefined) return listeners;
    // With host networking, only the listeners on the replica's declared ports are attributed to it.
    const isOwn = ({ port, protocol }: Listener): boolean =>
      record.ports.some((own) => own.container === port && own.protocol === protocol);
    return listeners.filter(isOwn);
  }

  async families(id: string): Promise<readonly AddressFamily[]> {
    const record = this.#records.get(id);
    return record === undefined ? [] : this.managed.kernel().wiring.familiesOf(record);
  }

  async close(): Promise<void> {
    await this.managed.close();
  }
}

function isIntact({ id, networkNamespace }: EndpointRecord, { namespaces, wiring }: KernelHandles): boolean {
  return namespaces.exists(networkNamespace) && wiring.hasLink(id);
}
