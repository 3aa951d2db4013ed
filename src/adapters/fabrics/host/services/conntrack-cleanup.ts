/**
 * Conntrack cleanup for connections through a service address to replicas that have left the service. The
 * entries are in the fabric, which performs the DNAT. Direct connections to a replica's address are not
 * touched.
 *
 * - A UDP entry is deleted immediately, because a flow has no end to wait for. The sender moves to another
 *   replica.
 * - A TCP entry is kept while the replica responds, because the replica may be finishing a request. Otherwise
 *   the entry is deleted. The next packet reaches another replica, which resets the connection, so the client
 *   does not hang.
 * - An entry in the middle of its handshake is kept briefly. Without the entry, the SYN-ACK would come from
 *   the replica's own address, which the client does not expect.
 *
 * There is no list of removed replicas: an entry is stale if its destination is not a current backend. This
 * rule also catches entries from a previous agent run, and UDP flows that began while the nftables rules were
 * missing.
 */
import type { Instant } from "../../../../core/machine.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { NetlinkRequest, NetlinkSocket } from "../../../../linux/network/netlink.ts";
import {
  originalDestinationOf,
  deleteRequest,
  getConnection,
  isUdp,
  isClosed,
  isSynSent,
  replyTupleOf,
  replicaOf,
  replicaPortOf,
  originalPortOf,
  isStalled,
} from "../kernel/conntrack.ts";
import { routesUdp, type AliasElements } from "./alias-elements.ts";

/**
 * Time allowed for a SYN-ACK. The client retransmits the SYN after one second, and that attempt should reach
 * another replica.
 */
const synAckTimeoutMs = 900;

/**
 * Debounce delay. A conntrack dump scans all namespaces and takes milliseconds, so removals within this delay
 * share one dump.
 */
const debounceMs = 20;
/**
 * Scan interval while connections to removed replicas remain. Slow scans are spaced out to take at most
 * `scanTimeShare` of the time.
 */
const scanIntervalMs = 2_000;
const scanTimeShare = 1 / 50;
/**
 * A scan yields to the event loop after this long, because a machine may have a hundred thousand connections.
 */
const sliceMs = 4;
const deleteBatchSize = 100;

export interface ServiceConnectionsPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** A dedicated netfilter socket in the fabric. */
  readonly socket: Pick<NetlinkSocket, "pages" | "changeEach" | "close">;
  /**
   * Returns a service's backends, or undefined if the address is not a service or is not known yet. Addresses
   * are in hexadecimal.
   */
  readonly replicasOf: (service: string) => ReadonlySet<string> | undefined;
  readonly aliasAt: (address: string) => AliasElements | undefined;
}

export class ServiceConnections {
  readonly #ports: ServiceConnectionsPorts;
  /** The next scheduled scan. */
  #next: { readonly at: number; readonly cancel: () => void } | undefined;
  #scanning: Promise<void> = Promise.resolve();
  /** Connections without a SYN-ACK in the last scan, with the time when each was first seen. */
  #unanswered: ReadonlyMap<string, Instant> = new Map();
  #lastScanMs = 0;
  #isClosed = false;

  constructor(ports: ServiceConnectionsPorts) {
    this.#ports = ports;
  }

  /** Schedules a scan. Call this when a replica may have been removed. */
  scanSoon(): void {
    this.#scheduleScan(debounceMs);
  }

  /**
   * Treats `replicas` (hexadecimal addresses) as dead. Resolves once clients that are connecting to them will
   * reach another replica with their next SYN.
   */
  abandon(replicas: ReadonlySet<string>): Promise<void> {
    return this.#queueScan(replicas);
  }

  /** Stops scanning. A running scan ends at its next yield. */
  close(): void {
    this.#isClosed = true;
    this.#next?.cancel();
    this.#ports.socket.close();
  }

  /** Schedules a scan, unless an earlier one is already scheduled. */
  #scheduleScan(pauseMs: number): void {
    const { clock } = this.#ports;
    const at = clock.now() + pauseMs;
    if (this.#isClosed || (this.#next !== undefined && this.#next.at <= at)) return;
    this.#next?.cancel();
    const scan = async (): Promise<void> => {
      await this.#scanning;
      if (this.#isClosed) return;
      this.#next = undefined;
      await this.#queueScan(new Set());
    };
    this.#next = { at, cancel: clock.at(at, () => void scan()) };
  }

  #queueScan(dead: ReadonlySet<string>): Promise<void> {
    this.#scanning = this.#scanning.then(async () => {
      if (!this.#isClosed) await this.#scanAndReschedule(dead);
    });
    return this.#scanning;
  }

  async #scanAndReschedule(dead: ReadonlySet<string>): Promise<void> {
    const { clock, log } = this.#ports;
    const began = clock.now();
    try {
      if (!(await this.#scan(dead))) return;
    } catch (error) {
      log.warn("could not delete conntrack entries of removed replicas", { detail: String(error) });
    }
    const pauseMs = this.#unanswered.size > 0 ? synAckTimeoutMs : scanIntervalMs;
    const elapsedMs = clock.now() - began;
    // Use the shorter of the last two scans, because a single slow one may only mean that the agent stalled.
    const costMs = Math.min(elapsedMs, this.#lastScanMs);
    this.#lastScanMs = elapsedMs;
    this.#scheduleScan(Math.max(pauseMs, costMs / scanTimeShare));
  }

  /**
   * Scans conntrack and deletes stale entries. Returns true if another scan is needed. Connection attempts to
   * the replicas in `dead` are deleted without waiting for a SYN-ACK.
   */
  async #scan(dead: ReadonlySet<string>): Promise<boolean> {
    const { clock, socket } = this.#ports;
    let isAnyLeft = false;
    const due: NetlinkRequest[] = [];
    const unanswered = new Map<string, Instant>();
    const mayWait = (connection: Buffer): boolean => {
      if (!isSynSent(connection)) return true;
      if (dead.has(replicaOf(connection))) return false;
      const key = replyTupleOf(connection).toString("hex");
      const since = this.#unanswered.get(key) ?? clock.now();
      if (clock.now() - since >= synAckTimeoutMs) return false;
      unanswered.set(key, since);
      return true;
    };
    let sliceEnd = clock.now() + sliceMs;
    /** Yields if the time slice is used up. Returns false if the scan must stop. */
    const yieldIfDue = async (): Promise<boolean> => {
      if (clock.now() < sliceEnd) return true;
      await pause(clock, 0);
      sliceEnd = clock.now() + sliceMs;
      return !this.#isClosed;
    };
    const what = "conntrack entries of removed replicas";
    for (const page of socket.pages(`find ${what}`, getConnection, Buffer.alloc(4))) {
      for (const connection of page) {
        if (!this.#isToRemovedReplica(connection) || isClosed(connection)) continue;
        if (isUdp(connection) || isStalled(connection) || !mayWait(connection))
          due.push(deleteRequest(connection));
        else isAnyLeft = true;
      }
      if (!(await yieldIfDue())) return false;
    }
    this.#unanswered = unanswered;
    // Errors are ignored: they come from entries that expired in the meantime.
    for (let at = 0; at < due.length; at += deleteBatchSize) {
      socket.changeEach(`delete ${what}`, due.slice(at, at + deleteBatchSize));
      if (!(await yieldIfDue())) return false;
    }
    return isAnyLeft;
  }

  #isToRemovedReplica(connection: Buffer): boolean {
    const address = originalDestinationOf(connection);
    const alias = this.#ports.aliasAt(address);
    if (alias === undefined) return this.#ports.replicasOf(address)?.has(replicaOf(connection)) === false;
    if (!isUdp(connection)) return !alias.replicas.has(replicaOf(connection));
    // A UDP flow must also follow a change of its target port.
    const [port = 0, target = 0] = [originalPortOf(connection), replicaPortOf(connection)];
    return !routesUdp(alias, port, replicaOf(connection), target);
  }
}
