/**
 * Closes the TCP connections to lost replicas. A client's socket shows only the service address, so the fabric's
 * conntrack table tells which sockets lead to these replicas. The conntrack entries are deleted too: a client
 * with its own network stack, such as a VM or another machine, then gets a reset for its next keepalive probe.
 */
import { constants } from "node:os";
import { addressHex } from "../../../../linux/network/addresses.ts";
import { netlinkFamily, type NetlinkRequest, type NetlinkSocket } from "../../../../linux/network/netlink.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import { addressesOf, type EndpointRecord } from "../endpoints/endpoint-records.ts";
import type { KernelHandles } from "../kernel-handles.ts";
import {
  deleteRequest,
  getConnection,
  identityOf,
  isClosed,
  isUdp,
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
  /** Returns the addresses of removed replicas on nodes that are no longer peers. */
  readonly unreachable: () => readonly string[];
}

export class LostConnections {
  /**
   * The last dump's entries for each unreachable replica, by hexadecimal address. A dump takes milliseconds, and
   * a failover replaces replicas one by one. No new connection reaches them, so they can share one dump.
   */
  readonly #known = new Map<string, Buffer[]>();

  /** Call this when addresses may become reachable again. The default is all addresses. */
  invalidate(addresses?: readonly string[]): void {
    if (addresses === undefined) this.#known.clear();
    else if (this.#known.size > 0) for (const address of addresses) this.#known.delete(addressHex(address));
  }

  async close(ports: CloseConnectionsPorts, addresses: readonly string[]): Promise<void> {
    const { clock, log, kernel, records } = ports;
    const lost = new Set(addresses.map(addressHex));
    // Closing a netfilter socket blocks until the kernel has freed recently deleted nftables elements.
    if ([...lost].every((address) => this.#known.get(address)?.length === 0))
      return this.invalidate(addresses);
    const conntrack = kernel.space.openNetlink(netlinkFamily.netfilter);
    try {
      const found = this.#lookUp(conntrack, lost) ?? (await this.#dump(ports, conntrack, lost));
      this.invalidate(addresses);
      if (found.length === 0) return;
      const namespaces = new Map(
        records.flatMap((one) =>
          addressesOf(one).map((address) => [addressHex(address), one.networkNamespace]),
        ),
      );
      // A local replacement already accepts direct connections at the lost replica's IPv6 address.
      const entries = found.filter(
        (entry) => openStateOf(entry) !== undefined && !namespaces.has(originalDestinationOf(entry)),
      );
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

  /** Reads the known entries again, because some may have ended. Returns undefined if a dump is needed. */
  #lookUp(conntrack: NetlinkSocket, lost: ReadonlySet<string>): readonly Buffer[] | undefined {
    const known = [...lost].flatMap((address) => this.#known.get(address) ?? []);
    if (!lost.isSubsetOf(this.#known) || known.length > batchSize) return undefined;
    return known
      .flatMap((entry) => conntrack.query("find a connection", getConnection, ...identityOf(entry)) ?? [])
      .filter((entry) => lost.has(replicaOf(entry)));
  }

  async #dump(
    { clock, unreachable }: CloseConnectionsPorts,
    conntrack: NetlinkSocket,
    lost: ReadonlySet<string>,
  ): Promise<readonly Buffer[]> {
    const found = new Map(
      [...lost, ...unreachable().map(addressHex)].map((one): [string, Buffer[]] => [one, []]),
    );
    for (const page of conntrack.pages("find connections to lost replicas", getConnection, Buffer.alloc(4))) {
      for (const entry of page) {
        const entries = found.get(replicaOf(entry));
        if (entries !== undefined && !isUdp(entry) && !isClosed(entry)) entries.push(Buffer.from(entry));
      }
      await pause(clock, 0);
    }
    this.#known.clear();
    for (const [address, entries] of found)
      if (entries.length <= batchSize) this.#known.set(address, entries);
    return [...lost].flatMap((address) => found.get(address) ?? []);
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
