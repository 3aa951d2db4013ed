/**
 * The veth pair between the fabric and the host, with its addresses and routes.
 *
 * The next hop on both sides is an IPv6 link-local address, even for IPv4. Several agents on a machine can
 * therefore use the same addresses, each on its own link.
 */
import { defined } from "../../../model/assert.ts";
import { replicaGateway } from "../../../ports/fabric.ts";
import type { EndpointRecord } from "./endpoints/endpoint-records.ts";
import { vethIpv4, machineMark, uplink } from "./fabric-table.ts";
import type { OverlayAddresses } from "./overlay-addresses.ts";
import { addVethPair } from "./kernel/veth-pair.ts";
import { deleteLink, setUp } from "./kernel/links.ts";
import { WatchedSysctls } from "./kernel/sysctls.ts";
import { type NetlinkSocket, netlinkFlag } from "../../../linux/network/netlink.ts";
import { interfaceGroup, vethAddresses, machineLink } from "./kernel-names.ts";
import {
  addAddress,
  addRoute,
  addRule,
  deleteAddress,
  addIfMissing,
  isOurs,
  listedKey,
  listRoutes,
  routeKey,
  type ListedRoute,
  type RoutingRule,
  type Route,
} from "../../../linux/network/routing.ts";

export interface FabricVethPorts {
  /** Routing socket in the host namespace. */
  readonly machine: NetlinkSocket;
  /**
   * A second host socket, with strict checking for filtered dumps. The machine may have a full Internet
   * routing table.
   */
  readonly lists: NetlinkSocket;
  /** Returns the node's overlay addresses, or undefined while the node is not part of the overlay. */
  readonly place: () => OverlayAddresses | undefined;
}

const hop = { machine: "fe80::2", fabric: "fe80::3" } as const;
const loopbackIndex = 1;

/** A high route metric, so that the kernel's own route to ::1 (metric 0) takes precedence. */
const metricLast = 4_096;
/** Metric of the host's routes into the fabric. */
const fabricMetric = 2_048;
const createOrAppend = netlinkFlag.create | netlinkFlag.append;
const machineTable = 100;
const machineRules = ([4, 6] as const).map((version): RoutingRule => {
  // Preference 0 puts the rule next to the kernel's local rule, ahead of all others.
  return { version, preference: 0, mark: machineMark, table: machineTable };
});

/** Sysctls for the host's end of the pair. */
const machineSettings: readonly (readonly [string, string])[] = [
  // The machine may disable IPv6 on new interfaces by default.
  ["ipv6/conf/LINK/disable_ipv6", "0"],
  ["ipv6/conf/LINK/addr_gen_mode", "1"],
  ["ipv4/conf/LINK/forwarding", "1"],
  ["ipv6/conf/LINK/forwarding", "1"],
  // Lets the host reach published ports on 127.0.0.1. The host's nftables table drops packets that replicas
  // send to loopback addresses.
  ["ipv4/conf/LINK/route_localnet", "1"],
  ["ipv6/conf/LINK/accept_ra", "0"],
  ["ipv6/conf/LINK/accept_redirects", "0"],
  ["ipv4/conf/LINK/accept_redirects", "0"],
  ["ipv4/conf/LINK/secure_redirects", "0"],
  ["ipv4/conf/LINK/send_redirects", "0"],
];

interface SetupStep {
  readonly what: string;
  readonly add: () => void;
}

export class FabricVeth {
  readonly #ports: FabricVethPorts;
  readonly #key: string;
  readonly #sysctls: WatchedSysctls;
  /** Name of the host's end of the pair. */
  readonly link: string;

  constructor(ports: FabricVethPorts, options: { readonly key: string }) {
    this.#ports = ports;
    this.#key = options.key;
    this.link = machineLink(options.key);
    this.#sysctls = new WatchedSysctls(
      machineSettings.map(([name, value]) => [name.replace("LINK", this.link), value]),
    );
  }

  /** True if the host's end exists, even if it is left over from a removed fabric. */
  get exists(): boolean {
    return this.#ports.machine.link(this.link) !== undefined;
  }

  /**
   * Creates the missing parts and returns a description of each. `fabric` is a socket in the fabric, and
   * `path` is its bind mount.
   */
  ensure(fabric: NetlinkSocket, path: string, mtuBytes: number): readonly string[] {
    const { machine } = this.#ports;
    const isJoined = fabric.link(uplink) !== undefined;
    if (!isJoined) {
      // A previous agent run may have crashed while removing its fabric, leaving the link behind.
      this.delete();
      const group = interfaceGroup(this.#key);
      addVethPair(machine, { name: this.link, group, mtuBytes, peer: { name: uplink, namespace: path } });
    }
    this.restoreSettings();
    const own = this.#index();
    const up = defined(fabric.link(uplink), "the fabric's end of the pair").index;
    setUp(machine, own);
    for (const link of [loopbackIndex, up]) setUp(fabric, link);
    const missing = [...this.#hostSteps(own), ...this.#fabricSteps(fabric, up)].filter(({ add }) =>
      addIfMissing(add),
    );
    return isJoined ? missing.map(({ what }) => `${what} was gone`) : [`link ${this.link} was gone`];
  }

  /**
   * Restores the sysctls of the host's end, if it exists. Returns a description of each one that had changed.
   */
  restoreSettings(): readonly string[] {
    return this.#sysctls.areIntact() || !this.exists ? [] : this.#sysctls.restore();
  }

  /** Closes the files of the sysctls, until the next `restoreSettings`. */
  close(): void {
    this.#sysctls.close();
  }

  /** Deletes the pair. Blocks for about 40 ms. */
  delete(): void {
    const { machine } = this.#ports;
    const old = machine.link(this.link);
    if (old !== undefined) deleteLink(machine, old.index);
  }

  /**
   * Deletes the host's IPv4 address in the node's previous block, because another node may now own that
   * block. The kernel also deletes the routes that have this address as their source.
   */
  releaseAddress({ machine: { ipv4 } }: OverlayAddresses): void {
    if (this.exists) deleteAddress(this.#ports.machine, { address: `${ipv4}/32`, link: this.#index() });
  }

  /** Returns the host's routes to an endpoint. */
  routesTo({ ipv4, ipv6, fleetIpv4 }: EndpointRecord): readonly Route[] {
    const common = { link: this.#index(), via: hop.fabric, metric: fabricMetric };
    const addresses = new Set([ipv4, fleetIpv4 ?? ipv4]);
    return [
      { ...common, to: `${ipv6}/128`, source: vethAddresses(this.#key).machine },
      ...[...addresses].map((address) => ({ ...common, to: `${address}/32`, source: vethIpv4.machine })),
    ];
  }

  /** Returns the host's routes to the rest of the fleet. */
  routesToFleet(): readonly Route[] {
    const place = this.#ports.place();
    if (place === undefined) return [];
    const common = { link: this.#index(), via: hop.fabric, metric: fabricMetric };
    return place.networks.map((to) => {
      return { ...common, to, source: to.includes(":") ? place.machine.ipv6 : place.machine.ipv4 };
    });
  }

  /** Returns the routes that currently use this link, including any that another program added. */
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

  #hostSteps(link: number): readonly SetupStep[] {
    const { machine, place } = this.#ports;
    const fleetAddresses = place()?.machine;
    const stepOf = (address: string): SetupStep => ({
      what: `address ${address} of ${this.link}`,
      add: () => addAddress(machine, { address, link }),
    });
    const source = stepOf(`${vethIpv4.machine}/32`);
    const otherIpv4 = [
      // DNS queries arrive at this address while the fabric does not answer them itself.
      `${replicaGateway.ipv4}/32`,
      ...(fleetAddresses === undefined ? [] : [`${fleetAddresses.ipv4}/32`]),
    ];
    return [
      stepOf(`${hop.machine}/64`),
      stepOf(`${vethAddresses(this.#key).machine}/128`),
      {
        what: source.what,
        add: () => {
          source.add();
          // The kernel masquerades with the link's first IPv4 address, so move the others behind this one.
          for (const address of otherIpv4) {
            deleteAddress(machine, { address, link });
            addAddress(machine, { address, link });
          }
        },
      },
      ...otherIpv4.map(stepOf),
      ...(fleetAddresses === undefined ? [] : [stepOf(`${fleetAddresses.ipv6}/128`)]),
      {
        // When the host connects from ::1 to a published port, the replies arrive on this link. The kernel
        // accepts them only if ::1 has a local route on this link.
        what: `route to ::1 via ${this.link}`,
        add: () => addRoute(machine, toLoopback(link), createOrAppend),
      },
    ];
  }

  #fabricSteps(fabric: NetlinkSocket, up: number): readonly SetupStep[] {
    const addresses = [`${hop.fabric}/64`, `${vethAddresses(this.#key).fabric}/128`, `${vethIpv4.fabric}/32`];
    const defaultRoutes = (["0.0.0.0/0", "::/0"] as const).flatMap((to): readonly Route[] => {
      const route = { to, link: up, via: hop.machine };
      return [route, { ...route, table: machineTable }];
    });
    return [
      ...addresses.map((address) => ({
        what: `address ${address} of ${uplink}`,
        add: () => addAddress(fabric, { address, link: up }),
      })),
      ...defaultRoutes.map((route) => ({
        what: `the fabric's route to ${route.to}`,
        add: () => addRoute(fabric, route),
      })),
      ...machineRules.map((rule) => ({
        what: `the fabric's rule for IPv${rule.version}`,
        add: () => addRule(fabric, rule),
      })),
    ];
  }
}

/** Returns the local route to ::1. Several agents may have this route, each on its own link. */
function toLoopback(link: number): Route {
  return { to: "::1/128", link, type: "local", metric: metricLast };
}
