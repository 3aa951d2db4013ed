/**
 * Lifecycle of the fabric namespace. The fabric exists while the node has a replica or is part of the
 * overlay. Otherwise the agent leaves the machine's network unchanged.
 *
 * Every few seconds, the kernel's state is reconciled with the desired state.
 */
import { errorMessage } from "../../../model/error-message.ts";
import type { Clock } from "../../../ports/clock.ts";
import { replicaGateway, type FleetAccess } from "../../../ports/fabric.ts";
import type { Logger } from "../../../ports/logger.ts";
import { AccessSets } from "./access/access-sets.ts";
import type { EndpointAllocator } from "./endpoints/endpoint-allocator.ts";
import type { EndpointRecord, EndpointRecords } from "./endpoints/endpoint-records.ts";
import { unavailable } from "./fabric-failure.ts";
import { HostHolds } from "./holds/host-holds.ts";
import type { OverlayAddresses, OverlayAddressesFile } from "./overlay-addresses.ts";
import { openKernelHandles, type KernelHandles, type KernelHandlesOptions } from "./kernel-handles.ts";
import { addAddress, addIfMissing } from "../../../linux/network/routing.ts";
import { uplinkMtuBytes } from "./kernel/uplink.ts";
import { repairEach } from "./repair-steps.ts";
import { Upkeep } from "./upkeep.ts";

/** The DNS server for replicas, which listens in the fabric namespace while the fabric exists. */
export interface FabricDns {
  /** Starts serving in the namespace, and returns true if queries are being answered. Idempotent. */
  serveIn(within: <T>(open: () => T) => T): Promise<boolean>;
  leave(): Promise<void>;
}

/** A component that is built on the fabric and repaired with it, such as the overlay. */
export interface FabricExtension {
  /** Returns a description of each repair. */
  repair(): Promise<readonly string[]>;
  /** Returns the MTU for traffic to replicas on other nodes, or undefined if there are none. */
  mtuBytes(): number | undefined;
  /** Called when a replica is added (before it has a link), is removed, or changes its addresses. */
  replicasChanged(): Promise<void>;
  /** Called when `accessSets` has new contents. */
  applyAccess(): Promise<void>;
  /** Called when the agent stops. `isLast` is true if the node has no replicas. */
  close(isLast: boolean): Promise<void>;
}

export interface ManagedFabricPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** If undefined, replicas send their DNS queries to the host. */
  readonly names?: FabricDns;
  readonly records: EndpointRecords;
  readonly place: OverlayAddressesFile;
  readonly allocator: EndpointAllocator;
}

/** How long the uplink MTU is cached. */
const uplinkMtuTtlMs = 2_000;
/** Interval of the full resync, which catches changes that no netlink notification announces. */
const resyncIntervalMs = 600_000;
/** Index of the loopback interface in every namespace. */
const loopback = 1;

export class ManagedFabric {
  readonly #ports: ManagedFabricPorts;
  readonly #options: KernelHandlesOptions;
  readonly upkeep: Upkeep;
  readonly holds: HostHolds;
  readonly accessSets: AccessSets;
  #extension: FabricExtension | undefined;
  #kernel: KernelHandles | undefined;
  #isForwarding = false;
  /** True between `prepare` and `settle`. Keeps the fabric from being removed as unused. */
  #isExpected = false;
  /** Time of the next full resync, which runs even without a change notification. */
  #compareAt = 0;
  #uplink: { readonly mtuBytes: number; readonly until: number } | undefined;

  constructor(ports: ManagedFabricPorts, options: KernelHandlesOptions) {
    this.#ports = ports;
    this.#options = options;
    this.accessSets = new AccessSets(ports);
    this.upkeep = new Upkeep({ ...ports, repair: () => this.#repair() });
    this.holds = new HostHolds({ ...ports, kernel: () => this.kernel() }, options);
  }

  /** Returns the kernel handles, opening them on first use. The overlay uses them too. Throws FabricError. */
  kernel(): KernelHandles {
    if (this.#kernel !== undefined) return this.#kernel;
    const { records, place } = this.#ports;
    try {
      records.load();
      place.load();
      const ports = { ...this.#ports, accessSets: this.accessSets, tableDeleted: this.upkeep.repairNow };
      const kernel = openKernelHandles(ports, this.#options);
      this.#dropLostRecords(kernel);
      this.#kernel = kernel;
      this.holds.resume();
      // Repair the state of the previous agent run in the background.
      this.upkeep.scheduleNext();
      return kernel;
    } catch (error) {
      throw unavailable(error);
    }
  }

  /** Enables IP forwarding, which only a machine with replicas needs. Throws FabricError. */
  async prepareMachine(): Promise<void> {
    if (!this.#isForwarding) await this.upkeep.run(async () => void (await this.#forward(true)));
  }

  /** Creates the fabric for the overlay. The fabric is kept at least until `settle` is called. */
  async prepare(): Promise<void> {
    const kernel = this.kernel();
    await this.upkeep.run(async () => {
      await this.#forward(true);
      this.#isExpected = true;
      await kernel.space.waitForRemoval();
      kernel.space.ensure(this.#mtuBytes(kernel));
    });
  }

  /**
   * Sets or clears the node's overlay addresses. While they are set, the fabric exists even without replicas,
   * and replicas get addresses from the node's block. Running replicas get an additional address.
   */
  async settle(place: OverlayAddresses | undefined): Promise<void> {
    const before = this.#ports.place.place;
    if (place !== undefined && before !== undefined && before.block !== place.block)
      this.kernel().veth.releaseAddress(before);
    this.#ports.place.set(place);
    this.#isExpected = false;
    if (place === undefined) return this.upkeep.run(() => this.#remove());
    const readdressed = this.#ports.allocator.assignBlockAddresses(place.block);
    this.#compareAt = 0;
    await this.upkeep.adapt();
    await this.kernel().table.republish(readdressed);
  }

  /** The networks that the host routes through the fabric, possibly from a previous agent run. */
  get networks(): readonly string[] {
    return this.#ports.place.place?.networks ?? [];
  }

  /** True if this node is part of the overlay, possibly from a previous agent run. */
  get isInOverlay(): boolean {
    this.kernel();
    return this.#ports.place.place !== undefined;
  }

  async setAccess(access: FleetAccess): Promise<void> {
    this.accessSets.access = access;
    // The fabric goes first, because the host's table leaves the machines' addresses to it.
    for (const part of [this.#kernel?.space, this.#kernel?.table, this.#extension]) await part?.applyAccess();
  }

  async replicasChanged(): Promise<void> {
    await this.#extension?.replicasChanged();
  }

  get records(): readonly EndpointRecord[] {
    return this.#ports.records.all();
  }

  register(extension: FabricExtension): void {
    this.#extension = extension;
  }

  /** Creates the fabric if needed for a new replica. Returns the replica's MTU. */
  ensureNamespace(kernel: KernelHandles): number {
    if (!kernel.veth.exists || kernel.space.routing === undefined)
      kernel.space.ensure(this.#mtuBytes(kernel));
    return this.#replicaMtuBytes(kernel);
  }

  /**
   * Starts the DNS server in the fabric, then assigns the gateway address to the fabric. Before the
   * assignment, packets for that address are routed to the host.
   */
  async serveDns({ space }: KernelHandles): Promise<void> {
    const { log, names } = this.#ports;
    try {
      const isServed = await names?.serveIn((open) => space.within(open));
      const { routing } = space;
      if (isServed !== true || routing === undefined) return;
      addIfMissing(() => addAddress(routing, { address: `${replicaGateway.ipv4}/32`, link: loopback }));
    } catch (error) {
      log.warn("could not start the DNS server for replicas", { detail: errorMessage(error) });
    }
  }

  async removeIfUnused(): Promise<void> {
    if (!this.#isNeeded) await this.upkeep.run(() => this.#remove());
  }

  async close(): Promise<void> {
    const kernel = this.#kernel;
    if (kernel === undefined) return;
    await this.upkeep.close();
    await this.#extension?.close(this.#ports.records.all().length === 0);
    // Remove leftovers of a previous agent run that the repair loop has not reached yet. If this fails, the
    // next agent run retries.
    await this.removeIfUnused().catch(() => {});
    await this.holds.stop();
    this.#kernel = undefined;
    kernel.close();
  }

  /**
   * Deletes records that have neither a namespace nor a link. Records survive a reboot, but kernel state does
   * not.
   */
  #dropLostRecords({ namespaces, wiring }: KernelHandles): void {
    const { records } = this.#ports;
    for (const record of records.all()) {
      if (namespaces.exists(record.networkNamespace) || wiring.hasLink(record.id)) continue;
      namespaces.remove(record.networkNamespace);
      records.delete(record.id);
    }
  }

  get #isNeeded(): boolean {
    const { place, records } = this.#ports;
    return records.all().length > 0 || this.#isExpected || place.place !== undefined;
  }

  /** Enables IP forwarding or repairs it, and returns a description of each repair. Throws FabricError. */
  async #forward(haveLinksChanged: boolean): Promise<readonly string[]> {
    const { guard } = this.kernel();
    const changes = await guard.enable(haveLinksChanged).catch((error: unknown) => {
      throw unavailable(error);
    });
    if (this.#isForwarding) return changes;
    this.#isForwarding = true;
    if (changes.length > 0)
      this.#ports.log.info("enabled IP forwarding for replicas", { changes: changes.join("; ") });
    return [];
  }

  /** Removes the host's nftables tables and the fabric, and disables forwarding, if nothing needs them. */
  async #remove(): Promise<void> {
    const { space, table, guard } = this.kernel();
    if (this.#isNeeded) return;
    await table.drop();
    await this.holds.reconcile();
    // An endpoint may have been attached in the meantime.
    if (this.#isNeeded) return;
    await this.#ports.names?.leave();
    await space.remove();
    if (this.#isNeeded) return;
    this.#isForwarding = false;
    await guard.release();
  }

  async #repair(): Promise<readonly string[] | undefined> {
    if (this.#kernel === undefined) return undefined;
    if (!this.#isNeeded) {
      await this.#remove();
      return this.#kernel?.guard.isActive === true ? [] : undefined;
    }
    const kernel = this.#kernel;
    const { space, table } = kernel;
    // A full comparison is slow with hundreds of replicas, and usually nothing has changed.
    const isDue = kernel.hasChanged() || this.#ports.clock.now() >= this.#compareAt || !space.exists;
    // Keep the comparison due until it has completed. A repair may throw, and the kernel does not repeat a
    // notification.
    if (isDue) this.#compareAt = 0;
    const namespaceRepairs = isDue ? space.ensure(this.#mtuBytes(kernel)) : [];
    return repairEach([
      () => namespaceRepairs,
      () => this.#forward(isDue),
      () => this.#restoreSettings(kernel),
      () => space.repairFilter(),
      () => table.repair(),
      // Repair the holds before the overlay opens the gate, so that no client bypasses a closed hold.
      () => this.holds.reconcile(),
      // Repair the overlay before the replicas' links: in a recreated fabric, the overlay's isolation rules
      // must be in place before any replica is reachable.
      () => this.#extension?.repair() ?? [],
      async () => {
        if (this.#isNeeded) await this.serveDns(kernel);
        return this.#isNeeded && isDue ? this.#compare(kernel) : [];
      },
    ]);
  }

  /**
   * Restores changed sysctls, and returns a description of each. Runs in every repair cycle, because the
   * kernel sends no notification for most sysctl changes, such as by `sysctl --system`.
   */
  #restoreSettings({ veth, space }: KernelHandles): readonly string[] {
    return [
      ...veth.restoreSettings().map((setting) => `the machine's setting ${setting}`),
      ...space.restoreSettings().map((setting) => `the fabric's setting ${setting}`),
    ];
  }

  #compare(kernel: KernelHandles): readonly string[] {
    const repairs = [
      ...kernel.wiring.repair(this.#ports.records.all(), this.#replicaMtuBytes(kernel)),
      ...this.holds.repairRoutes(),
    ];
    // The notifications of these repairs cause one more comparison. Discarding them would also hide an external
    // change that happened during the repairs.
    this.#compareAt = this.#ports.clock.now() + resyncIntervalMs;
    return repairs;
  }

  /** Returns an MTU that also fits the tunnel, so that replicas do not depend on path MTU discovery. */
  #replicaMtuBytes(kernel: KernelHandles): number {
    return Math.min(this.#mtuBytes(kernel), this.#extension?.mtuBytes() ?? Infinity);
  }

  /**
   * Returns the uplink MTU. It is cached because the routing tables grow with the replica count, and replicas
   * often start in bursts.
   */
  #mtuBytes({ machine }: KernelHandles): number {
    const now = this.#ports.clock.now();
    if (this.#uplink === undefined || now >= this.#uplink.until)
      this.#uplink = { mtuBytes: uplinkMtuBytes(machine), until: now + uplinkMtuTtlMs };
    return this.#uplink.mtuBytes;
  }
}
