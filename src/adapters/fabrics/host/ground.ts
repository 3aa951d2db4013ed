/**
 * The kernel resources that an agent holds open for replica networking: sockets, namespaces and nftables
 * tables.
 */
import { join } from "node:path";
import type { Protocol } from "../../../model/spec.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Listener } from "../../../ports/fabric.ts";
import { listenersOf, socketDiagnosis } from "./kernel/diagnosed-sockets.ts";
import type { EndpointRecords } from "./endpoints/endpoint-records.ts";
import { EndpointWiring } from "./endpoints/endpoint-wiring.ts";
import { FabricSpace } from "./fabric-space.ts";
import type { FleetPlaceFile } from "./fleet-place.ts";
import { Joint } from "./joint.ts";
import { openNetworkCalls } from "./kernel/network-calls.ts";
import { NetlinkSocket } from "./kernel/netlink.ts";
import { NetworkNamespaces } from "./kernel/network-namespace.ts";
import { heldAddresses } from "./kernel/routing.ts";
import { runNft } from "./nft-table.ts";
import { NodeTable } from "./node-table.ts";
import { interfaceGroup, interfacePrefix, tableName } from "./own-names.ts";
import { PacketFilter } from "./kernel/packet-filter.ts";
import { PortClaims } from "./endpoints/port-claims.ts";
import type { FilterSide } from "./services/kept-table.ts";

export interface GroundPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly records: EndpointRecords;
  readonly place: FleetPlaceFile;
}

export interface GroundOptions {
  readonly key: string;
  readonly statePath: string;
  readonly closedPorts: readonly number[];
  readonly resolverPath: string;
}

export interface Ground {
  /** Routing socket in the host namespace, where the agent runs. */
  readonly machine: NetlinkSocket;
  readonly machineSide: FilterSide;
  readonly packetFilter: PacketFilter;
  readonly namespaces: NetworkNamespaces;
  readonly joint: Joint;
  readonly space: FabricSpace;
  readonly wiring: EndpointWiring;
  readonly table: NodeTable;
  readonly claims: PortClaims;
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

export function openGround({ clock, log, records, place }: GroundPorts, options: GroundOptions): Ground {
  const { key, statePath } = options;
  const libc = openNetworkCalls();
  const machineSide = { runNft, openNetlink: (family: number) => new NetlinkSocket(libc, family) };
  const machine = new NetlinkSocket(libc);
  const lists = new NetlinkSocket(libc);
  lists.beExact();
  const changes = new NetlinkSocket(libc);
  changes.listen();
  const packetFilter = new PacketFilter(libc);
  const namespaces = new NetworkNamespaces(libc);
  const joint = new Joint({ machine, lists, place: () => place.place }, { key });
  const ports = { clock, libc, machine, namespaces, joint };
  const space = new FabricSpace(ports, { path: join(statePath, "fabric") });
  const table = new NodeTable(
    {
      log,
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
    joint,
    space,
    table,
    wiring: new EndpointWiring({ ...ports, space }, { key }),
    claims: new PortClaims({ libc, packetFilter }, { table: tableName(key) }),
    // No short-circuit: both sockets must be drained, or old notifications would be reported by the next
    // call.
    hasChanged: () => [changes.hasHeard(), space.hasChanged()].includes(true),
    listenersIn: (path, protocols) => {
      const open = (): NetlinkSocket => new NetlinkSocket(libc, socketDiagnosis);
      const socket = path === undefined ? open() : namespaces.within(path, open);
      try {
        return listenersOf(socket, protocols);
      } finally {
        socket.close();
      }
    },
    close: () => {
      for (const open of [space, table, changes, machine, lists, packetFilter, namespaces, libc])
        open.close();
    },
  };
}
