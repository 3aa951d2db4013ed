/**
 * Published ports of services. An nftables table in the host namespace applies DNAT from the port to the
 * service address. The fabric then picks a replica, so the host's table does not change when replicas do.
 */
import type { DeploymentId } from "../../../../model/ids.ts";
import { placeOf, type HostPort } from "../../../../model/network/host-port.ts";
import type { PortSpec } from "../../../../model/deployment/spec.ts";
import type { OverlayService } from "../../../../ports/overlay.ts";
import type { NetlinkSocket } from "../../../../linux/network/netlink.ts";
import type { AccessSets } from "../access/access-sets.ts";
import { portKey } from "../nft-table.ts";
import { portsInUse, sockDiagFamily } from "../kernel/sock-diag.ts";
import { changesTo, type ElementChange } from "./managed-elements.ts";
import { ManagedTable, type NetfilterAccess } from "./managed-table.ts";
import { portElements } from "./service-elements.ts";
import { machineAccessSets, machineSets } from "./service-tables.ts";

export interface HostNetfilterAccess extends NetfilterAccess {
  readonly accessSets: Pick<AccessSets, "apply">;
  /** See `PacketFilter.deletePortConntrack`. */
  readonly deleteConntrack: (port: HostPort, table: ManagedTable) => void;
}

/** The sets of the ports that are published on all addresses. They have the same keys. */
const everyAddressSets = [
  ...machineSets.port,
  ...machineSets.privatePort,
  machineSets.private,
  machineSets.local,
];
/**
 * The nftables sets whose contents depend only on the services. `machineSets.held` is left out, because it
 * also depends on the host's listening sockets.
 */
const portSets = [...everyAddressSets, ...Object.values(machineSets.at).flat()];

interface Publication {
  readonly elements: readonly ElementChange[];
  readonly ports: readonly PortSpec[];
}

export class PublishedPorts {
  readonly #side: HostNetfilterAccess;
  readonly #table: ManagedTable;
  readonly #sockets: NetlinkSocket;
  readonly #publications = new Map<DeploymentId, Publication>();
  #isWritten = false;

  constructor(side: HostNetfilterAccess, table: string) {
    this.#side = side;
    const sets = [...portSets, machineSets.held, ...machineAccessSets];
    this.#table = new ManagedTable(side, { table, sets });
    this.#sockets = side.openNetlink(sockDiagFamily);
  }

  /** See `ManagedTable.write`. */
  async write(...texts: readonly string[]): Promise<void> {
    await this.#table.write(...texts);
    this.#isWritten = true;
    await this.applyAccess();
  }

  async applyAccess(): Promise<void> {
    if (this.#isWritten) await this.#side.accessSets.apply(this.#table, machineAccessSets);
  }

  async set(
    addresses: { readonly ipv4: string; readonly ipv6: string },
    { deployment, name, ports: declared }: OverlayService,
    addressOf: (alias: string) => string,
  ): Promise<void> {
    const ports = declared.filter(({ published }) => published !== undefined);
    const before = this.#publications.get(deployment) ?? { elements: [], ports: [] };
    if (ports.length === 0 && before.ports.length === 0) return;
    const what = `publish ports of ${name}`;
    const elements = portElements(addresses, ports, addressOf);
    if (ports.length === 0) this.#publications.delete(deployment);
    else this.#publications.set(deployment, { elements, ports });
    // Usually only the replicas have changed. One with host networking, whose two port numbers are always equal,
    // may have bound or released a port.
    const mayUseHost = ports.some(({ published, container }) => published === container);
    if (
      !mayUseHost &&
      this.#table.of(machineSets.held).size === 0 &&
      Bun.deepEquals(before, { elements, ports })
    )
      return this.#table.change(what, []);
    const numbers = new Set([...before.ports, ...ports].map(({ published }) => published));
    const wanted = this.#wanted((one) => one.ports.some(({ published }) => numbers.has(published)));
    // A previous agent run may have left the port in another set, with other clients.
    const places = [...before.elements, ...elements].flatMap(({ set, key }) =>
      (everyAddressSets.some((one) => one === set) ? everyAddressSets : [set]).map((one) => `${one} ${key}`),
    );
    const touched = [...new Set(places)].map((place) => {
      const [set = "", key = ""] = place.split(" ");
      return { set, key, value: wanted.get(place) };
    });
    const isIn = (set: string, { protocol, published = 0 }: PortSpec): boolean =>
      this.#table.of(set).has(portKey(protocol, published));
    const closing = ports.filter((port) => port.isPrivate === true && isIn(machineSets.port[0], port));
    await this.#table.change(what, [...touched, ...this.#held()]);
    // Delete the conntrack entries of changed UDP ports. A sender that never pauses would otherwise keep its
    // old destination.
    const changed = [...without(before.ports, ports), ...without(ports, before.ports)].filter(isUdp);
    // The connections of a held port belong to a host process.
    for (const port of new Set([...changed, ...closing.filter((one) => !isIn(machineSets.held, one))]))
      this.#side.deleteConntrack(placeOf(port), this.#table);
  }

  async repair(): Promise<readonly string[]> {
    const repairs = await this.#table.repair();
    await this.#table.change("update the ports held by host processes", this.#held());
    // UDP flows that began while the table was broken went to the host instead of the service. Their
    // conntrack entries would keep that destination.
    if (repairs.length > 0)
      for (const { ports } of this.#publications.values())
        for (const port of ports.filter(isUdp)) this.#side.deleteConntrack(placeOf(port), this.#table);
    return repairs;
  }

  /** Removes ports that no service publishes. */
  async sweep(): Promise<void> {
    const wanted = this.#wanted();
    const strays = portSets.flatMap((set) =>
      [...this.#table.of(set).keys()]
        .filter((key) => !wanted.has(`${set} ${key}`))
        .map((key) => ({ set, key, value: undefined })),
    );
    await this.#table.change("remove ports that no service publishes", strays);
  }

  async remove(): Promise<void> {
    this.#isWritten = false;
    await this.#table.remove();
  }

  close(): void {
    this.#table.close();
    this.#sockets.close();
  }

  /**
   * Returns the desired values by set and key. When a port moves between services, both briefly publish it,
   * and one of them wins.
   */
  #wanted(isRelevant: (one: Publication) => boolean = () => true): ReadonlyMap<string, string | undefined> {
    const elements = [...this.#publications.values()].filter(isRelevant).flatMap((one) => one.elements);
    return new Map(elements.map(({ set, key, value }) => [`${set} ${key}`, value]));
  }

  /** Returns the changes to the set of published ports on which host processes currently listen. */
  #held(): readonly ElementChange[] {
    const set = machineSets.held;
    const published = [...this.#publications.values()].flatMap(({ ports }) => ports);
    const isHeld = portsInUse(
      this.#sockets,
      published.map(({ protocol }) => protocol),
    );
    const held = published.filter((port) => isHeld(placeOf(port)));
    const wanted = new Map(held.map((port) => [portKey(port.protocol, port.published ?? 0), ""]));
    return changesTo(set, wanted, this.#table.of(set).keys());
  }
}

/** Returns the ports that equal none of `others`. */
function without(ports: readonly PortSpec[], others: readonly PortSpec[]): readonly PortSpec[] {
  return ports.filter((port) => !others.some((other) => Bun.deepEquals(other, port)));
}

const isUdp = ({ protocol }: PortSpec): boolean => protocol === "udp";
