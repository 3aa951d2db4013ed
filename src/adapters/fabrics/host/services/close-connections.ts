/**
 * Closes the TCP connections to lost replicas. A client's socket shows only the service address, so the fabric's
 * conntrack table tells which sockets lead to these replicas. The conntrack entries are deleted too: a client
 * with its own network stack, such as a VM or another machine, then gets a reset for its next keepalive probe.
 */
import { constants } from "node:os";
import { addressBytes } from "../../../../linux/network/addresses.ts";
import { netlinkFamily, type NetlinkRequest, type NetlinkSocket } from "../../../../linux/network/netlink.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { EndpointRecord } from "../endpoints/endpoint-records.ts";
import type { KernelHandles } from "../kernel-handles.ts";
import {
  deleteRequest,
  getConnection,
  openStateOf,
  originalDestinationOf,
  originalPortOf,
  originalSourceOf,
  originalSourcePortOf,
  replicaOf,
} from "../kernel/conntrack.ts";
import { destroyRequests, sockDiagFamily, type SocketTuple } from "../kernel/sock-diag.ts";

/** The number of netlink requests between two yields to the event loop. */
const batchSize = 100;

export interface CloseConnectionsPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly kernel: Pick<KernelHandles, "space" | "machineSide" | "namespaces">;
  readonly records: readonly EndpointRecord[];
}

export async function closeConnections(
  ports: CloseConnectionsPorts,
  addresses: readonly string[],
): Promise<void> {
  const { clock, log, kernel, records } = ports;
  const lost = new Set(addresses.map(hexOf));
  const namespaces = new Map(
    records.flatMap(({ ipv4, ipv6, fleetIpv4 = ipv4, networkNamespace }) =>
      [ipv4, ipv6, fleetIpv4].map((address) => [hexOf(address), networkNamespace] as const),
    ),
  );
  // A local replacement already accepts direct connections at the lost replica's IPv6 address.
  const isLost = (entry: Buffer): boolean =>
    lost.has(replicaOf(entry)) &&
    openStateOf(entry) !== undefined &&
    !namespaces.has(originalDestinationOf(entry));
  const conntrack = kernel.space.openNetlink(netlinkFamily.netfilter);
  try {
    const entries: Buffer[] = [];
    for (const page of conntrack.pages("find connections to lost replicas", getConnection, Buffer.alloc(4))) {
      entries.push(...page.filter(isLost).map((entry) => Buffer.from(entry)));
      await pause(clock, 0);
    }
    for (const [path, tuples] of Map.groupBy(entries.map(tupleOf), ({ source }) => namespaces.get(source)))
      await destroySockets(ports, path, tuples).catch((error: unknown) =>
        log.warn("could not close a client's sockets to a lost replica", { detail: errorMessage(error) }),
      );
    await sendAll(clock, conntrack, entries.map(deleteRequest));
    if (entries.length > 0) log.info("closed connections to lost replicas", { count: entries.length });
  } finally {
    conntrack.close();
  }
}

/** Destroys sockets in the network namespace at `path`, or in the host's if `path` is undefined. */
async function destroySockets(
  { clock, kernel }: CloseConnectionsPorts,
  path: string | undefined,
  tuples: readonly SocketTuple[],
): Promise<void> {
  const open = (): NetlinkSocket => kernel.machineSide.openNetlink(sockDiagFamily);
  const socket = path === undefined ? open() : kernel.namespaces.within(path, open);
  try {
    const requests: NetlinkRequest[] = [];
    for (const page of destroyRequests(socket, tuples)) {
      requests.push(...page);
      await pause(clock, 0);
    }
    // Other errors come from sockets that were closed in the meantime.
    if ((await sendAll(clock, socket, requests)).has(constants.errno.EOPNOTSUPP))
      throw new Error(
        "the kernel lacks CONFIG_INET_DIAG_DESTROY, so the client waits for its next TCP keepalive probe",
      );
  } finally {
    socket.close();
  }
}

/** Returns the error codes. */
async function sendAll(
  clock: Clock,
  socket: NetlinkSocket,
  requests: readonly NetlinkRequest[],
): Promise<ReadonlySet<number>> {
  const codes = new Set<number>();
  for (let at = 0; at < requests.length; at += batchSize) {
    for (const code of socket.changeEach("close connections", requests.slice(at, at + batchSize)))
      codes.add(code);
    await pause(clock, 0);
  }
  return codes;
}

function tupleOf(entry: Buffer): SocketTuple {
  return {
    source: originalSourceOf(entry),
    sourcePort: originalSourcePortOf(entry) ?? 0,
    destination: originalDestinationOf(entry),
    destinationPort: originalPortOf(entry) ?? 0,
  };
}

function hexOf(address: string): string {
  return addressBytes(address).toString("hex");
}
