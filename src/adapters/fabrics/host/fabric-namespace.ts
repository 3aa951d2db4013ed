/**
 * The fabric: a network namespace between the host and its replicas, which contains the node's end of every
 * replica's veth pair. Traffic between replicas therefore bypasses the host firewall. Only the agent
 * configures the fabric, so it may repair anything there.
 *
 * A bind mount keeps the namespace alive while the node needs it. Removing the namespace destroys its
 * contents and the veth pair to the host.
 */
import { defined } from "../../../model/assert.ts";
import { type Clock, pause } from "../../../ports/clock.ts";
import type { AccessSets } from "./access/access-sets.ts";
import { fabricAccessSets, fabricTable, fabricTableRules } from "./fabric-table.ts";
import type { FabricVeth } from "./fabric-veth.ts";
import { WatchedSysctls, writeSysctl } from "./kernel/sysctls.ts";
import type { NetworkCalls } from "../../../linux/network/network-syscalls.ts";
import { watchMisses, type NeighbourMiss, type NetlinkEvents } from "./kernel/netlink-events.ts";
import { NetlinkSocket, netlinkFamily } from "../../../linux/network/netlink.ts";
import type { NetworkNamespaces } from "./kernel/network-namespace.ts";
import { runNft } from "./nft-table.ts";
import { ManagedTable, type NetfilterAccess } from "./services/managed-table.ts";

export interface FabricNamespacePorts {
  readonly clock: Clock;
  readonly libc: NetworkCalls;
  readonly namespaces: NetworkNamespaces;
  readonly veth: FabricVeth;
  readonly accessSets: AccessSets;
}

export interface FabricNamespaceOptions {
  /** Path of the namespace's bind mount. */
  readonly path: string;
}

/** The fabric's sysctls. Values under `default` apply to every link created later. */
const settings: readonly (readonly [string, string])[] = [
  ["ipv6/conf/all/disable_ipv6", "0"],
  ["ipv6/conf/default/disable_ipv6", "0"],
  ["ipv6/conf/default/accept_dad", "0"],
  // The agent assigns link-local addresses itself. Otherwise the kernel would generate another one for each
  // replica.
  ["ipv6/conf/default/addr_gen_mode", "1"],
  ["ipv4/ip_forward", "1"],
  ["ipv6/conf/all/forwarding", "1"],
  // A TCP reset or ICMP error inherits the fwmark of the rejected packet, and the mark routes the error back
  // to the sending node. Without the mark, there may be no route to the sender: this node has routes only to
  // the remote replicas that it connects to.
  ["ipv4/fwmark_reflect", "1"],
  ["ipv6/fwmark_reflect", "1"],
  // The nftables rules validate source addresses instead. `rp_filter` would drop packets whose return path is
  // through another node.
  ["ipv4/conf/all/rp_filter", "0"],
  ["ipv4/conf/default/rp_filter", "0"],
  // Ignore router advertisements and redirects, with which a replica could attract all traffic.
  ["ipv6/conf/default/accept_ra", "0"],
  ["ipv6/conf/default/accept_redirects", "0"],
  ["ipv4/conf/all/accept_redirects", "0"],
  ["ipv4/conf/default/accept_redirects", "0"],
  ["ipv4/conf/all/send_redirects", "0"],
  ["ipv4/conf/default/send_redirects", "0"],
  // Replicas send ARP requests for the gateway address, which may be assigned to the host instead of the
  // fabric.
  ["ipv4/conf/default/proxy_arp", "1"],
];

/** Time allowed for the kernel to destroy the namespace. After that, the veth pair is deleted explicitly. */
const goneTimeoutMs = 500;
const pollMs = 4;

interface Inside {
  readonly routing: NetlinkSocket;
  readonly changes: NetlinkSocket;
  readonly table: ManagedTable;
}

/** The network namespace of the fabric. */
export interface FabricSide extends NetfilterAccess {
  /** Path of the namespace file. */
  readonly path: string;
  /** Calls `open` in the fabric namespace. Sockets that `open` creates stay in that namespace. */
  within<T>(open: () => T): T;
}

export class FabricNamespace implements FabricSide {
  readonly #ports: FabricNamespacePorts;
  readonly path: string;
  /**
   * Generation of the network namespace, incremented whenever the namespace is recreated. Sockets opened in
   * an earlier generation are unusable.
   */
  number = 0;
  readonly #sysctls = new WatchedSysctls(settings);
  #inside: Inside | undefined;
  #isWritten: Promise<unknown> | undefined;
  #removal: Promise<void> = Promise.resolve();

  constructor(ports: FabricNamespacePorts, options: FabricNamespaceOptions) {
    this.#ports = ports;
    this.path = options.path;
  }

  /** A routing socket in the fabric, or undefined if the fabric does not exist. */
  get routing(): NetlinkSocket | undefined {
    return this.#open()?.routing;
  }

  get exists(): boolean {
    return this.#ports.namespaces.exists(this.path);
  }

  /** Returns true if the fabric's links, addresses, routes or rules changed since the last call. */
  hasChanged(): boolean {
    return this.#inside?.changes.drainNotifications() !== false;
  }

  within<T>(open: () => T): T {
    return this.#ports.namespaces.within(this.path, open);
  }

  runNft = (script: string): Promise<void> => this.within(() => runNft(script));

  openNetlink = (family: number): NetlinkSocket =>
    this.within(() => new NetlinkSocket(this.#ports.libc, family));

  watchMisses(listener: (miss: NeighbourMiss) => void): NetlinkEvents {
    return this.within(() => watchMisses(this.#ports.libc, listener));
  }

  /**
   * Resolves when the kernel has finished destroying a removed fabric. Wait for this before creating a new
   * one, which uses the same link names.
   */
  async waitForRemoval(): Promise<void> {
    await this.#removal;
  }

  /**
   * Creates the network namespace and its veth pair to the host, or whichever parts are missing. Returns a
   * description of each repair.
   */
  ensure(mtuBytes: number): readonly string[] {
    const { veth, namespaces } = this.#ports;
    const isNew = !namespaces.exists(this.path);
    if (isNew) {
      this.close();
      namespaces.create(this.path, () => {});
      this.number += 1;
    }
    const { routing } = defined(this.#open(), "the newly created fabric namespace");
    const repairs = veth.ensure(routing, this.path, mtuBytes);
    return isNew ? [] : repairs;
  }

  /**
   * Resolves when the fabric's nftables table is written. The table is rewritten after each agent restart.
   */
  async ensureFilter(): Promise<void> {
    this.#isWritten ??= defined(this.#open(), "a fabric")
      .table.write(fabricTableRules())
      .catch((error: unknown) => {
        this.#isWritten = undefined;
        throw error;
      });
    await this.#isWritten;
    await this.applyAccess();
  }

  async applyAccess(): Promise<void> {
    if (this.#isWritten === undefined) return;
    await this.#isWritten;
    if (this.#inside !== undefined) await this.#ports.accessSets.apply(this.#inside.table, fabricAccessSets);
  }

  /** Restores the nftables table if something else changed it. Returns a description of each repair. */
  async repairFilter(): Promise<readonly string[]> {
    await this.ensureFilter();
    return (await this.#inside?.table.repair()) ?? [];
  }

  /** Restores the sysctls. Returns a description of each one that had changed. */
  restoreSettings(): readonly string[] {
    if (this.#open() === undefined || this.#sysctls.areIntact()) return [];
    return this.within(() => this.#sysctls.restore());
  }

  /**
   * Removes the namespace and its contents. If a process keeps the namespace alive, at least the veth pair is
   * deleted. Idempotent.
   */
  async remove(): Promise<void> {
    const { clock, veth, namespaces } = this.#ports;
    this.close();
    namespaces.remove(this.path);
    const leave = async (): Promise<void> => {
      for (const deadline = clock.now() + goneTimeoutMs; veth.exists;) {
        if (clock.now() >= deadline) return veth.delete();
        await pause(clock, pollMs);
      }
    };
    this.#removal = leave();
    await this.#removal;
  }

  close(): void {
    this.#sysctls.close();
    this.#ports.veth.close();
    this.#inside?.routing.close();
    this.#inside?.changes.close();
    this.#inside?.table.close();
    this.#inside = undefined;
    this.#isWritten = undefined;
  }

  #open(): Inside | undefined {
    if (this.#inside !== undefined || !this.#ports.namespaces.exists(this.path)) return this.#inside;
    // The agent that created the namespace may have crashed before it set the sysctls.
    this.within(() => {
      for (const [name, value] of settings) writeSysctl(name, value);
    });
    const changes = this.openNetlink(netlinkFamily.route);
    changes.subscribe();
    this.#inside = {
      routing: this.openNetlink(netlinkFamily.route),
      changes,
      table: new ManagedTable(this, { table: fabricTable, sets: fabricAccessSets }),
    };
    return this.#inside;
  }
}
