/**
 * Network setup of replicas: one routed veth pair from each replica into the fabric, without a bridge. Every
 * replica sees the same gateway addresses, fe80::1 and 169.254.1.1, at the node's end of its pair.
 */
import { defined } from "../../../../model/assert.ts";
import { addressFamilies, type AddressFamily } from "../../../../model/network/endpoints.ts";
import { replicaGateway } from "../../../../ports/fabric.ts";
import type { EndpointRecord } from "./endpoint-records.ts";
import { linkGroupOf } from "../access/access-rules.ts";
import { dockerResolver } from "../fabric-table.ts";
import type { FabricNamespace } from "../fabric-namespace.ts";
import type { FabricVeth } from "../fabric-veth.ts";
import { addressHex } from "../../../../linux/network/addresses.ts";
import { addVethPair } from "../kernel/veth-pair.ts";
import { setUp } from "../kernel/links.ts";
import { readSysctl, writeSysctl } from "../kernel/sysctls.ts";
import type { NetworkCalls } from "../../../../linux/network/network-syscalls.ts";
import { NetlinkSocket } from "../../../../linux/network/netlink.ts";
import type { NetworkNamespaces } from "../kernel/network-namespace.ts";
import { interfaceGroup, replicaLink } from "../kernel-names.ts";
import { forwardingSysctls } from "../host-network-mode.ts";
import {
  addAddress,
  addRoute,
  deleteListedRoute,
  deleteRoute,
  heldAddresses,
  addIfMissing,
  isOurs,
  listedKey,
  listRoutes,
  parseRoute,
  replaceRoute,
  routeKey,
  tableLocal,
  type Route,
} from "../../../../linux/network/routing.ts";

const linkInside = "eth0";
const loopbackIndex = 1;

/** Sysctls that are set in a new namespace before any interface is added. */
const replicaSettings: readonly (readonly [string, string])[] = [
  // Addresses are computed and unique, so duplicate address detection would only waste a second.
  ["ipv6/conf/default/accept_dad", "0"],
  ["ipv6/conf/default/router_solicitations", "0"],
  // A replica has its network namespace to itself, so any user may bind ports below 1024 and run `ping`
  // without capabilities.
  ["ipv4/ip_unprivileged_port_start", "0"],
  ["ipv4/ping_group_range", "0 2147483647"],
  // By default, a socket with SO_KEEPALIVE notices a lost peer only after two hours.
  ["ipv4/tcp_keepalive_time", "30"],
  ["ipv4/tcp_keepalive_intvl", "10"],
];

export interface EndpointWiringPorts {
  readonly libc: NetworkCalls;
  readonly namespaces: NetworkNamespaces;
  /** A socket in the agent's own network namespace. */
  readonly machine: NetlinkSocket;
  readonly veth: FabricVeth;
  readonly space: FabricNamespace;
}

export class EndpointWiring {
  readonly #ports: EndpointWiringPorts;
  readonly #key: string;
  /** Cache of the address and the MTU that `#update` last gave each running replica, by endpoint. */
  readonly #updated = new Map<string, string>();

  constructor(ports: EndpointWiringPorts, options: { readonly key: string }) {
    this.#ports = ports;
    this.#key = options.key;
  }

  linkName(endpoint: string): string {
    return replicaLink(this.#key, endpoint);
  }

  /** Returns true if the node's end of the endpoint's veth pair exists. */
  hasLink(endpoint: string): boolean {
    return this.#ports.space.routing?.link(this.linkName(endpoint)) !== undefined;
  }

  /**
   * Returns the IP families in which the replica's interface still has its address. The replica may have
   * disabled IPv6, and a sandboxed runtime moves both addresses into its own network stack.
   */
  familiesOf({ networkNamespace, ipv4, ipv6 }: EndpointRecord): readonly AddressFamily[] {
    const { libc, namespaces } = this.#ports;
    const replica = namespaces.within(networkNamespace, () => new NetlinkSocket(libc));
    try {
      const held = heldAddresses(replica);
      return addressFamilies.filter((family) => held.has(addressHex({ ipv4, ipv6 }[family])));
    } finally {
      replica.close();
    }
  }

  /** Returns the MAC address of the replica's interface, or undefined if the interface does not exist. */
  replicaMac({ networkNamespace }: EndpointRecord): string | undefined {
    const { libc, namespaces } = this.#ports;
    if (!namespaces.exists(networkNamespace)) return undefined;
    const replica = namespaces.within(networkNamespace, () => new NetlinkSocket(libc));
    try {
      return replica.link(linkInside)?.mac;
    } finally {
      replica.close();
    }
  }

  /**
   * Creates the network namespace, veth pair, addresses and routes. The fabric must exist. A failure may
   * leave a partial setup behind.
   */
  wire(record: EndpointRecord, mtuBytes: number): void {
    const { libc, machine, namespaces, veth } = this.#ports;
    const replica = namespaces.create(record.networkNamespace, () => {
      // A write to `disable_ipv6` spins while the RTNL lock is busy, so write only if necessary.
      for (const name of ["ipv6/conf/all/disable_ipv6", "ipv6/conf/default/disable_ipv6"])
        if (readSysctl(name) !== "0") writeSysctl(name, "0");
      const settings = record.networkMode === "host" ? forwardingSysctls : [];
      for (const [name, value] of [...replicaSettings, ...settings]) writeSysctl(name, value);
      return new NetlinkSocket(libc);
    });
    this.#connect(record, replica, mtuBytes);
    for (const route of veth.routesTo(record)) {
      if (addIfMissing(() => addRoute(machine, route))) continue;
      // Stale routes remain if the namespace was removed by something other than the agent.
      deleteRoute(machine, route);
      addRoute(machine, route);
    }
  }

  /**
   * Deletes the host's routes to the endpoint. Unlike the veth pair, they do not disappear with the
   * namespace.
   */
  unroute(record: EndpointRecord): void {
    const { veth, machine } = this.#ports;
    this.#updated.delete(record.id);
    if (veth.exists) for (const route of veth.routesTo(record)) deleteRoute(machine, route);
  }

  /**
   * Repairs the links and routes of all endpoints whose namespace exists. Returns a description of each
   * repair.
   */
  repair(records: readonly EndpointRecord[], mtuBytes: number): readonly string[] {
    const { veth, namespaces } = this.#ports;
    const existing = records.filter(({ networkNamespace }) => namespaces.exists(networkNamespace));
    const inside = keysOf(this.#fabric);
    const repairs = existing.flatMap((record) => {
      const change = this.#repairLink(record, mtuBytes, inside);
      this.#update(record, mtuBytes);
      return change === undefined ? [] : [`${change} of ${record.owner} was gone`];
    });
    const routes = [...existing.flatMap((record) => veth.routesTo(record)), ...veth.routesToFleet()];
    return [...repairs, ...this.#repairMachine(routes)];
  }

  get #fabric(): NetlinkSocket {
    return defined(this.#ports.space.routing, "the fabric of an endpoint");
  }

  /** Repairs the endpoint's link and routes in the fabric. Returns the name of the missing part, if any. */
  #repairLink(record: EndpointRecord, mtuBytes: number, routes: ReadonlySet<string>): string | undefined {
    const { libc, namespaces } = this.#ports;
    const found = this.#fabric.link(this.linkName(record.id));
    if (found !== undefined) {
      if (routesOf(record, found.index).every((route) => routes.has(routeKey(route)))) return undefined;
      this.#wireNode(record);
      return "a route";
    }
    const replica = namespaces.within(record.networkNamespace, () => new NetlinkSocket(libc));
    this.#connect(record, replica, mtuBytes);
    return "the link";
  }

  /** Reconciles the host's routes into the fabric: adds the missing ones and deletes all others. */
  #repairMachine(wanted: readonly Route[]): readonly string[] {
    const { veth, machine } = this.#ports;
    const keys = new Set(wanted.map(routeKey));
    const found = veth.routes();
    for (const [key, listed] of found) if (!keys.has(key)) deleteListedRoute(machine, listed);
    return wanted
      .filter((route) => !found.has(routeKey(route)) && addIfMissing(() => addRoute(machine, route)))
      .map(({ to }) => `the machine's route to ${to} was gone`);
  }

  /**
   * Adds `fleetIpv4` to a replica that started before its node had an address block. New connections use
   * `fleetIpv4` as their source. The replica also keeps its original address.
   *
   * Also fits the default routes to `mtuBytes`, so that the replica fragments its first large datagram. The link
   * keeps its MTU, because a sandbox has copied that value, and its larger packets would be dropped silently.
   */
  #update({ id, ipv4, fleetIpv4 = ipv4, networkNamespace }: EndpointRecord, mtuBytes: number): void {
    if (this.#updated.get(id) === `${fleetIpv4} ${mtuBytes}`) return;
    const { libc, namespaces } = this.#ports;
    const replica = namespaces.within(networkNamespace, () => new NetlinkSocket(libc));
    try {
      const { index: link = 0, mtuBytes: linkBytes = 0 } = replica.link(linkInside) ?? {};
      if (fleetIpv4 !== ipv4) {
        addIfMissing(() => addAddress(replica, { address: `${fleetIpv4}/32`, link }));
        replaceRoute(replica, { to: `${replicaGateway.ipv4}/32`, link, source: fleetIpv4 });
        replaceRoute(replica, { to: "0.0.0.0/0", link, via: replicaGateway.ipv4, source: fleetIpv4 });
      }
      const limit = mtuBytes < linkBytes ? mtuBytes : undefined;
      const routes = [...listRoutes(replica, 4, link), ...listRoutes(replica, 6, link)].filter(isOurs);
      for (const route of routes.map(parseRoute))
        if (route?.to.endsWith("/0") === true && route.mtuBytes !== limit)
          replaceRoute(replica, {
            ...route,
            mtuBytes: limit,
            ...(route.to !== "::/0" && { source: fleetIpv4 }),
          });
      this.#updated.set(id, `${fleetIpv4} ${mtuBytes}`);
    } finally {
      replica.close();
    }
  }

  /**
   * Creates and configures the veth pair. `replica` is a socket in the replica's namespace, and is closed
   * here.
   */
  #connect(record: EndpointRecord, replica: NetlinkSocket, mtuBytes: number): void {
    try {
      addVethPair(this.#fabric, {
        name: this.linkName(record.id),
        group: linkGroupOf(record) ?? interfaceGroup(this.#key),
        mtuBytes,
        peer: { name: linkInside, namespace: record.networkNamespace },
      });
      this.#wireNode(record);
      wireReplica(replica, record);
      // Lets the replica send DNS queries for 127.0.0.11 (Docker's resolver address) over this link. No other
      // interface gets the setting: the fabric never forwards packets to a loopback address, but another
      // network might.
      this.#ports.namespaces.within(record.networkNamespace, () =>
        writeSysctl(`ipv4/conf/${linkInside}/route_localnet`, "1"),
      );
    } finally {
      replica.close();
    }
  }

  #wireNode(record: EndpointRecord): void {
    const fabric = this.#fabric;
    const name = this.linkName(record.id);
    const { index: link } = defined(fabric.link(name), "the node's end of a replica's link");
    // By default, the kernel delays proxy ARP replies by up to a second.
    this.#ports.space.within(() => writeSysctl(`ipv4/neigh/${name}/proxy_delay`, "0"));
    setUp(fabric, link);
    addIfMissing(() => addAddress(fabric, { address: `${replicaGateway.ipv6}/64`, link }));
    for (const route of routesOf(record, link)) addIfMissing(() => addRoute(fabric, route));
  }
}

function routesOf({ ipv4, ipv6, fleetIpv4 }: EndpointRecord, link: number): readonly Route[] {
  const addresses = new Set([ipv4, fleetIpv4 ?? ipv4]);
  return [`${ipv6}/128`, ...[...addresses].map((address) => `${address}/32`)].map((to) => ({ to, link }));
}

function keysOf(socket: NetlinkSocket): ReadonlySet<string> {
  return new Set([...listRoutes(socket, 4), ...listRoutes(socket, 6)].map(listedKey));
}

function wireReplica(replica: NetlinkSocket, { ipv4, ipv6 }: EndpointRecord): void {
  const { index: link } = defined(replica.link(linkInside), "the link just made");
  setUp(replica, loopbackIndex);
  setUp(replica, link);
  addAddress(replica, { address: `${ipv6}/128`, link });
  addRoute(replica, { to: "::/0", link, via: replicaGateway.ipv6 });
  addAddress(replica, { address: `${ipv4}/32`, link });
  addRoute(replica, { to: `${replicaGateway.ipv4}/32`, link });
  addRoute(replica, { to: "0.0.0.0/0", link, via: replicaGateway.ipv4 });
  // Route 127.0.0.11 to the fabric. In the local table, this /32 route takes precedence over 127.0.0.0/8. A
  // DNAT rule would also work, but would enable conntrack for all of the replica's connections.
  addRoute(replica, { to: `${dockerResolver}/32`, link, via: replicaGateway.ipv4, table: tableLocal });
}
