/**
 * The pair of interfaces that joins the fabric to the machine, with what leads through it.
 *
 * The next hop on both sides is a link-local address of IPv6, for IPv4 too. So several agents of a machine may have the same addresses
 * there, each on a link of its own.
 */
import { defined } from "../../../model/assert.ts";
import { replicaGateway } from "../../../ports/fabric.ts";
import type { EndpointRecord } from "./endpoints/endpoint-records.ts";
import { jointIpv4, machineMark, uplink } from "./fabric-table.ts";
import type { FleetPlace } from "./fleet-place.ts";
import { addLinkPair } from "./kernel/link-pairs.ts";
import { deleteLink, setUp } from "./kernel/links.ts";
import { restoreSettings } from "./kernel/machine-network.ts";
import { type NetlinkSocket, netlinkFlag } from "./kernel/netlink.ts";
import { interfaceGroup, jointAddresses, machineLink } from "./own-names.ts";
import {
  addAddress,
  addRoute,
  addRule,
  deleteAddress,
  isAdded,
  isOurs,
  listedKey,
  listRoutes,
  routeKey,
  type ListedRoute,
  type RoutingRule,
  type Route,
} from "./kernel/routing.ts";

export interface JointPorts {
  /** In the machine's namespace. */
  readonly machine: NetlinkSocket;
  /** There too, for exact lists: a machine may have all the world's routes. */
  readonly lists: NetlinkSocket;
  /** Undefined as long as the node has no part in the network between machines. */
  readonly place: () => FleetPlace | undefined;
}

const hop = { machine: "fe80::2", fabric: "fe80::3" } as const;
const loopbackIndex = 1;

/** Behind the kernel's own route to the same address, which has 0. */
const metricLast = 4_096;
/**
 * Behind a route that an agent of the first release makes to a replica's own link: that one finds its way free, also
 * where this release has left a route to the same address.
 */
const fabricMetric = 2_048;
const createBeside = netlinkFlag.create | netlinkFlag.append;
const machineTable = 100;
const machineRules = ([4, 6] as const).map((version): RoutingRule => {
  // Beside the kernel's first rule, before all others.
  return { version, preference: 0, mark: machineMark, table: machineTable };
});

/** Of the machine's end. */
const machineSettings: readonly (readonly [string, string])[] = [
  // A machine may have IPv6 switched off for interfaces that nobody spoke of.
  ["ipv6/conf/LINK/disable_ipv6", "0"],
  ["ipv6/conf/LINK/addr_gen_mode", "1"],
  ["ipv4/conf/LINK/forwarding", "1"],
  ["ipv6/conf/LINK/forwarding", "1"],
  // Lets the machine's own 127.0.0.1 reach published ports; the table drops such packets when they come from a replica.
  ["ipv4/conf/LINK/route_localnet", "1"],
  ["ipv6/conf/LINK/accept_ra", "0"],
  ["ipv6/conf/LINK/accept_redirects", "0"],
  ["ipv4/conf/LINK/accept_redirects", "0"],
  ["ipv4/conf/LINK/secure_redirects", "0"],
  ["ipv4/conf/LINK/send_redirects", "0"],
];

interface Fitting {
  readonly what: string;
  readonly add: () => void;
}

export class Joint {
  readonly #ports: JointPorts;
  readonly #key: string;
  /** The machine's end. */
  readonly link: string;

  constructor(ports: JointPorts, options: { readonly key: string }) {
    this.#ports = ports;
    this.#key = options.key;
    this.link = machineLink(options.key);
  }

  /** Whether there is such an interface, also of a fabric that is gone. */
  get isThere(): boolean {
    return this.#ports.machine.link(this.link) !== undefined;
  }

  /** Makes what is missing, and says what it was. `fabric` is a socket there, `path` the file that holds it. */
  ensure(fabric: NetlinkSocket, path: string, mtuBytes: number): readonly string[] {
    const { machine } = this.#ports;
    const isJoined = fabric.link(uplink) !== undefined;
    if (!isJoined) {
      // Of a fabric whose end an earlier agent did not live to see.
      this.delete();
      const group = interfaceGroup(this.#key);
      addLinkPair(machine, { name: this.link, group, mtuBytes, peer: { name: uplink, namespace: path } });
    }
    this.restoreSettings();
    const own = this.#index();
    const up = defined(fabric.link(uplink), "the fabric's end of the pair").index;
    setUp(machine, own);
    for (const link of [loopbackIndex, up]) setUp(fabric, link);
    const missing = [...this.#fittingsOfMachine(own), ...this.#fittingsOfFabric(fabric, up)].filter(
      ({ add }) => isAdded(add),
    );
    return isJoined ? missing.map(({ what }) => `${what} was gone`) : [`link ${this.link} was gone`];
  }

  /** Of the machine's end, where there is one; says which were otherwise. */
  restoreSettings(): readonly string[] {
    if (!this.isThere) return [];
    return restoreSettings(machineSettings.map(([name, value]) => [name.replace("LINK", this.link), value]));
  }

  /** The kernel makes the caller wait some 40 ms. */
  delete(): void {
    const { machine } = this.#ports;
    const old = machine.link(this.link);
    if (old !== undefined) deleteLink(machine, old.index);
  }

  /** The machine's address in a block that the node has left, with the routes that speak by it: it is somebody else's now. */
  giveUp({ machine: { ipv4 } }: FleetPlace): void {
    if (this.isThere) deleteAddress(this.#ports.machine, { address: `${ipv4}/32`, link: this.#index() });
  }

  /** By which the machine reaches an endpoint. */
  routesTo({ ipv4, ipv6, fleetIpv4 }: EndpointRecord): readonly Route[] {
    const common = { link: this.#index(), via: hop.fabric, metric: fabricMetric };
    const addresses = new Set([ipv4, fleetIpv4 ?? ipv4]);
    return [
      { ...common, to: `${ipv6}/128`, source: jointAddresses(this.#key).machine },
      ...[...addresses].map((address) => ({ ...common, to: `${address}/32`, source: jointIpv4.machine })),
    ];
  }

  /** By which the machine reaches what is not its own replicas. */
  routesToFleet(): readonly Route[] {
    const place = this.#ports.place();
    if (place === undefined) return [];
    const common = { link: this.#index(), via: hop.fabric, metric: fabricMetric };
    return place.networks.map((to) => {
      return { ...common, to, source: to.includes(":") ? place.machine.ipv6 : place.machine.ipv4 };
    });
  }

  /** What there is of such routes, and others that somebody made. */
  routes(): ReadonlyMap<string, ListedRoute> {
    const link = this.#index();
    const found = ([4, 6] as const).flatMap((version) => listRoutes(this.#ports.lists, version, link));
    const routes = new Map(found.filter(isOurs).map((listed) => [listedKey(listed), listed]));
    routes.delete(routeKey(toLoopback(link)));
    return routes;
  }

  #index(): number {
    return defined(this.#ports.machine.link(this.link), "the link to the fabric").index;
  }

  #fittingsOfMachine(link: number): readonly Fitting[] {
    const { machine, place } = this.#ports;
    const ofFleet = place()?.machine;
    const addresses = [
      `${hop.machine}/64`,
      `${jointAddresses(this.#key).machine}/128`,
      // The first one is what the kernel takes for packets of the machine's own.
      `${jointIpv4.machine}/32`,
      // Questions for names arrive by it, as long as the fabric does not answer them.
      `${replicaGateway.ipv4}/32`,
      ...(ofFleet === undefined ? [] : [`${ofFleet.ipv4}/32`, `${ofFleet.ipv6}/128`]),
    ];
    return [
      ...addresses.map((address) => ({
        what: `address ${address} of ${this.link}`,
        add: () => addAddress(machine, { address, link }),
      })),
      {
        // An answer to the machine's own ::1 arrives by this link, and the kernel wants that address to be local there.
        what: `route to ::1 by ${this.link}`,
        add: () => addRoute(machine, toLoopback(link), createBeside),
      },
    ];
  }

  #fittingsOfFabric(fabric: NetlinkSocket, up: number): readonly Fitting[] {
    const addresses = [
      `${hop.fabric}/64`,
      `${jointAddresses(this.#key).fabric}/128`,
      `${jointIpv4.fabric}/32`,
    ];
    const ways = (["0.0.0.0/0", "::/0"] as const).flatMap((to): readonly Route[] => {
      const way = { to, link: up, via: hop.machine };
      return [way, { ...way, table: machineTable }];
    });
    return [
      ...addresses.map((address) => ({
        what: `address ${address} of ${uplink}`,
        add: () => addAddress(fabric, { address, link: up }),
      })),
      ...ways.map((way) => ({ what: `the fabric's route to ${way.to}`, add: () => addRoute(fabric, way) })),
      ...machineRules.map((rule) => ({
        what: `the fabric's rule for IPv${rule.version}`,
        add: () => addRule(fabric, rule),
      })),
    ];
  }
}

/** Several agents have the same route, each by its own link. */
function toLoopback(link: number): Route {
  return { to: "::1/128", link, type: "local", metric: metricLast };
}
