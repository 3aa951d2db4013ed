/**
 * The routes and neighbour entries of the holds. Clients' packets reach an endpoint through a next hop that no
 * other traffic uses. The hold is open while this next hop has a permanent neighbour entry. Without the entry,
 * the kernel queues the packets and asks user space to resolve the address (`app_solicit` in arp(7)).
 */
import { addressesOf, type EndpointRecord } from "../endpoints/endpoint-records.ts";
import type { EndpointWiring } from "../endpoints/endpoint-wiring.ts";
import type { FabricNamespace } from "../fabric-namespace.ts";
import { deleteNeighbour, neighbourState, replaceNeighbour, type Neighbour } from "../kernel/neighbours.ts";
import type { NetlinkSocket } from "../../../../linux/network/netlink.ts";
import {
  addIfMissing,
  addRoute,
  addRule,
  deleteRoute,
  deleteRule,
  listedKey,
  listRoutes,
  replaceRoute,
  routeKey,
  type Route,
  type RoutingRule,
} from "../../../../linux/network/routing.ts";
import { writeSysctl } from "../kernel/sysctls.ts";
import { clientMark, versionOf } from "./hold-tables.ts";

export const holdNextHop = "fe80::9";
/** The routing rule comes right after the rules of the gate. */
export const holdPreference = 904;
const table = 98;

const rules = ([4, 6] as const).map((version): RoutingRule => ({
  version,
  preference: holdPreference,
  mark: clientMark,
  table,
}));
/** While an endpoint's route is missing, clients' packets are dropped, so that they cannot bypass the hold. */
const defaultRoutes = ["0.0.0.0/0", "::/0"].map((to): Route => ({ to, link: 0, type: "blackhole", table }));

/** The IPv6 neighbour sysctls of an endpoint's link, with a hold and by the kernel's default. */
const linkSettings = [
  // The kernel asks once a second, and drops the whole queue after the last request, including the newest
  // packets. The supervisor limits the wait, so this limit is far beyond any wait.
  { name: "app_solicit", held: "1000000", usual: "0" },
  { name: "mcast_solicit", held: "0", usual: "3" },
  { name: "unres_qlen_bytes", held: "1048576", usual: "212992" },
] as const;

/** `waiting` means that the hold is closed and has queued packets. */
export type HoldState = "open" | "closed" | "waiting";

export interface HoldRoutesPorts {
  readonly space: FabricNamespace;
  readonly wiring: EndpointWiring;
}

interface HoldLink {
  /** Index of the node's end of the veth pair. */
  readonly link: number;
  /** MAC address of the replica's end. */
  readonly mac: string;
  readonly record: EndpointRecord;
}

export class HoldRoutes {
  readonly #ports: HoldRoutesPorts;
  readonly #socket: NetlinkSocket;
  /** The links that this agent run has configured, by endpoint ID. */
  readonly #links = new Map<string, HoldLink>();

  /** `socket` is a routing socket in the fabric. */
  constructor(ports: HoldRoutesPorts, socket: NetlinkSocket) {
    this.#ports = ports;
    this.#socket = socket;
  }

  open(record: EndpointRecord): void {
    replaceNeighbour(this.#socket, entryOf(this.#linkOf(record), holdNextHop));
  }

  close(record: EndpointRecord): void {
    const entry = entryOf(this.#linkOf(record), holdNextHop);
    // Deleting an unresolved entry would drop its queue.
    if (neighbourState(this.#socket, entry) === "resolved") deleteNeighbour(this.#socket, entry);
  }

  stateOf(id: string): HoldState {
    const link = this.#links.get(id)?.link;
    if (link === undefined) return "closed";
    const states = { resolved: "open", incomplete: "waiting", absent: "closed" } as const;
    return states[neighbourState(this.#socket, { link, address: holdNextHop })];
  }

  endpointAt(index: number): EndpointRecord | undefined {
    return this.#links.values().find(({ link }) => link === index)?.record;
  }

  /** Adds the routing rules and default routes. Returns true if any was missing. */
  addRules(): boolean {
    return [
      ...defaultRoutes.map((route) => addIfMissing(() => addRoute(this.#socket, route))),
      ...rules.map((rule) => addIfMissing(() => addRule(this.#socket, rule))),
    ].includes(true);
  }

  removeRules(): void {
    for (const rule of rules) deleteRule(this.#socket, rule);
    for (const route of defaultRoutes) deleteRoute(this.#socket, route);
  }

  /** Configures the links of new and changed records, and restores the links of all other endpoints. */
  update(records: readonly EndpointRecord[]): void {
    const ids = new Set(records.map(({ id }) => id));
    for (const [id, known] of this.#links) if (!ids.has(id)) this.#restore(known);
    for (const record of records) if (this.#links.get(record.id)?.record !== record) this.configure(record);
  }

  /** Restores missing routes, and returns a description of each repair. */
  repair(records: readonly EndpointRecord[]): readonly string[] {
    const found = new Set([...listRoutes(this.#socket, 4), ...listRoutes(this.#socket, 6)].map(listedKey));
    return records.flatMap((record) => {
      const known = this.#links.get(record.id);
      if (known !== undefined && routesOf(known).every((route) => found.has(routeKey(route)))) return [];
      return this.configure(record) === undefined ? [] : `a route of the hold of ${record.owner} was gone`;
    });
  }

  /**
   * Configures an endpoint's link without opening or closing the hold. Returns undefined if the link is missing
   * or down.
   */
  configure(record: EndpointRecord): HoldLink | undefined {
    const { wiring } = this.#ports;
    const found = this.#socket.link(wiring.linkName(record.id));
    const mac = wiring.replicaMac(record);
    if (found?.isUp !== true || mac === undefined) return undefined;
    const known = { link: found.index, mac, record };
    // The link no longer sends neighbour solicitations, so the replica's own address needs a permanent entry.
    replaceNeighbour(this.#socket, entryOf(known, record.ipv6));
    this.#writeSettings(record.id, "held");
    for (const route of routesOf(known)) replaceRoute(this.#socket, route);
    this.#links.set(record.id, known);
    return known;
  }

  #restore(known: HoldLink): void {
    const { id, ipv6 } = known.record;
    this.#links.delete(id);
    if (this.#socket.link(this.#ports.wiring.linkName(id))?.index !== known.link) return;
    for (const route of routesOf(known)) deleteRoute(this.#socket, route);
    this.#writeSettings(id, "usual");
    for (const address of [holdNextHop, ipv6]) deleteNeighbour(this.#socket, entryOf(known, address));
  }

  #linkOf(record: EndpointRecord): HoldLink {
    const known = this.#links.get(record.id) ?? this.configure(record);
    if (known === undefined) throw new Error(`the network interface of ${record.owner} is missing or down`);
    return known;
  }

  #writeSettings(id: string, values: "held" | "usual"): void {
    const { space, wiring } = this.#ports;
    space.within(() => {
      for (const setting of linkSettings)
        writeSysctl(`ipv6/neigh/${wiring.linkName(id)}/${setting.name}`, setting[values]);
    });
  }
}

function entryOf({ link, mac }: HoldLink, address: string): Neighbour {
  return { kind: "neighbour", link, address, mac };
}

function routesOf({ link, record }: HoldLink): readonly Route[] {
  return addressesOf(record).map((address) => {
    return { to: `${address}/${versionOf(address) === 6 ? 128 : 32}`, link, via: holdNextHop, table };
  });
}
