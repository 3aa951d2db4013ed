/**
 * The kernel resources that an agent holds open for replica networking: sockets, namespaces and nftables
 * tables.
 */
import { join } from "node:path";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Listener } from "../../../ports/fabric.ts";
import { listenersOf, sockDiagFamily } from "./kernel/sock-diag.ts";
import type { AccessSets } from "./access/access-sets.ts";
import type { EndpointRecords } from "./endpoints/endpoint-records.ts";
import { EndpointWiring } from "./endpoints/endpoint-wiring.ts";
import { FabricNamespace } from "./fabric-namespace.ts";
import type { OverlayAddressesFile } from "./overlay-addresses.ts";
import { FabricVeth } from "./fabric-veth.ts";
import { openNetworkCalls } from "../../../linux/network/network-syscalls.ts";
import { NetlinkSocket } from "../../../linux/network/netlink.ts";
import { watchDeletedTables } from "./kernel/netlink-events.ts";
import { NetworkNamespaces } from "./kernel/network-namespace.ts";
import { heldAddresses, isFloatingAddress } from "../../../linux/network/routing.ts";
import { runNft } from "./nft-table.ts";
import { NodeTable } from "./node-table.ts";
import { interfaceGroup, interfacePrefix, tableName, tablePrefix } from "./kernel-names.ts";
import { PacketFilter } from "./kernel/packet-filter.ts";
import { PortClaims } from "./endpoints/port-claims.ts";
import { RoutingGuard } from "./routing-guard.ts";
import type { NetfilterAccess } from "./services/managed-table.ts";
import type { Protocol } from "../../../model/network/protocol.ts";

export interface KernelHandlesPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly records: EndpointRecords;
  readonly place: OverlayAddressesFile;
  readonly accessSets: AccessSets;
  /** Called when one of Muster's tables in the host namespace is deleted, as by `nft flush ruleset`. */
  readonly tableDeleted: () => void;
}

export interface KernelHandlesOptions {
  readonly key: string;
  readonly statePath: string;
  readonly closedPorts: readonly number[];
  readonly resolverPath: string;
  readonly routing?: "on" | "off";
}

export interface KernelHandles {
  /** Routing socket in the host namespace, where the agent runs. */
  readonly machine: NetlinkSocket;
  readonly machineSide: NetfilterAccess;
  readonly packetFilter: PacketFilter;
  readonly namespaces: NetworkNamespaces;
  readonly veth: FabricVeth;
  readonly space: FabricNamespace;
  readonly wiring: EndpointWiring;
  readonly table: NodeTable;
  readonly claims: PortClaims;
  readonly guard: RoutingGuard;
  /**
   * Returns true if links, addresses, routes or rules changed in the host or the fabric since the last call.
   */
  hasChanged(): boolean;
  /**
   * Returns the listening sockets in the network namespace at `path`, or in the host namespace if `path` is
   * undefined.
   */
  listenersIn(path: string | undefined, protocols: readonly Protocol[]): readonly Listener[];
  close(): void;
}

export function openKernelHandles(
  { clock, log, records, place, accessSets, tableDeleted }: KernelHandlesPorts,
  options: KernelHandlesOptions,
): KernelHandles {
  const { key, statePath } = options;
  const libc = openNetworkCalls();
  const machineSide = { runNft, openNetlink: (family: number) => new NetlinkSocket(libc, family) };
  const machine = new NetlinkSocket(libc);
  const lists = new NetlinkSocket(libc);
  lists.enableStrictCheck();
  const changes = new NetlinkSocket(libc);
  changes.subscribe();
  const deletions = watchDeletedTables(libc, tablePrefix, tableDeleted);
  deletions.ended.catch((error: unknown) => log.warn("stopped watching nftables", { detail: String(error) }));
  const packetFilter = new PacketFilter(libc);
  const namespaces = new NetworkNamespaces(libc);
  const veth = new FabricVeth({ machine, lists, place: () => place.place }, { key });
  const ports = { clock, libc, machine, namespaces, veth, accessSets };
  const space = new FabricNamespace(ports, { path: join(statePath, "fabric") });
  const table = new NodeTable(
    {
      log,
      accessSets,
      packetFilter,
      side: machineSide,
      records: () => records.all(),
      ownAddresses: () => heldAddresses(machine),
    },
    { ...options, table: tableName(key), interfaceGroup: interfaceGroup(key), interfacePrefix },
  );
  return {
    machine,
    machineSide,
    packetFilter,
    namespaces,
    veth,
    space,
    table,
    wiring: new EndpointWiring({ ...ports, space }, { key }),
    claims: new PortClaims({ libc, packetFilter }, { table: tableName(key) }),
    guard: new RoutingGuard(machine, packetFilter, options.routing),
    // No short-circuit: both sockets must be drained, or old notifications would be reported by the next
    // call.
    // A floating IP is renewed every second, which must not cause a full comparison each time.
    hasChanged: () => [changes.drainNotifications(isFloatingAddress), space.hasChanged()].includes(true),
    listenersIn: (path, protocols) => {
      const open = (): NetlinkSocket => new NetlinkSocket(libc, sockDiagFamily);
      const socket = path === undefined ? open() : namespaces.within(path, open);
      try {
        return listenersOf(socket, protocols);
      } finally {
        socket.close();
      }
    },
    close: () => {
      for (const open of [deletions, space, table, changes, machine, lists, packetFilter, namespaces, libc])
        open.close();
    },
  };
}
