/**
 * The holds of the host fabric (docs/internals/protocols/network.md, "Holds"). An endpoint's record stores that
 * the endpoint has a hold. Only the kernel stores whether the hold is open, and a lost state means closed.
 * The tables, routing rules and sockets exist only while some endpoint has a hold.
 */
import type { AwakeReason } from "../../../../model/deployment/sleep.ts";
import { KeyedMutex } from "../../../../model/keyed-mutex.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Holds, HoldSpec } from "../../../../ports/holds.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { EndpointRecord, EndpointRecords } from "../endpoints/endpoint-records.ts";
import { failed } from "../fabric-failure.ts";
import type { KernelHandles } from "../kernel-handles.ts";
import type { NeighbourMiss, NetlinkEvents } from "../kernel/netlink-events.ts";
import type { NetlinkSocket } from "../../../../linux/network/netlink.ts";
import { dropTable } from "../nft-table.ts";
import { ClientActivity } from "./client-activity.ts";
import { HoldFilter } from "./hold-filter.ts";
import { holdNextHop, HoldRoutes } from "./hold-routes.ts";
import { holdTableName } from "./hold-tables.ts";

export interface HostHoldsPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly records: EndpointRecords;
  /** Returns the kernel handles. The first call loads the records. */
  readonly kernel: () => KernelHandles;
}

interface Parts {
  /** The fabric's routing socket. A different socket means that the fabric was recreated. */
  readonly routing: NetlinkSocket;
  readonly routes: HoldRoutes;
  readonly filter: HoldFilter;
  readonly activity: ClientActivity;
  misses: NetlinkEvents | undefined;
}

export class HostHolds implements Holds {
  readonly #ports: HostHoldsPorts;
  readonly #options: { readonly key: string };
  readonly #listeners = new Set<(id: string) => void>();
  readonly #lock = new KeyedMutex();
  /** When each hold last delivered queued packets. The kernel records only when the packets arrived. */
  readonly #deliveredAt = new WeakMap<EndpointRecord, number>();
  #parts: Parts | undefined;
  /** Whether the kernel may have tables or rules of the holds. Undefined until the first check. */
  #isInstalled: boolean | undefined;

  constructor(ports: HostHoldsPorts, options: { readonly key: string }) {
    this.#ports = ports;
    this.#options = options;
  }

  async open(spec: HoldSpec): Promise<void> {
    await this.#change("open", spec, (routes, record) => {
      if (routes.stateOf(record.id) === "waiting") this.#deliveredAt.set(record, this.#ports.clock.now());
      routes.open(record);
    });
  }

  async close(spec: HoldSpec): Promise<void> {
    await this.#change("close", spec, (routes, record) => routes.close(record));
  }

  async remove(id: string): Promise<void> {
    const { kernel, records } = this.#ports;
    kernel();
    const record = records.get(id);
    if (record?.hold === undefined) return;
    try {
      this.#openParts().routes.open(record);
      await this.#discard(id);
    } catch (error) {
      throw failed(`remove the hold of ${id}`, error);
    }
  }

  async idleMs(id: string, limitMs: number): Promise<number> {
    return this.#read("idle time", id, async (record, { activity, routes }) => {
      const silentMs = (): number => {
        if (routes.stateOf(id) === "waiting") return 0;
        const sinceDeliveryMs = this.#ports.clock.now() - (this.#deliveredAt.get(record) ?? -Infinity);
        return Math.min(activity.silentMs(record), sinceDeliveryMs, limitMs);
      };
      const beforeMs = silentMs();
      if (beforeMs < limitMs) return beforeMs;
      // Read the time again, because a client may arrive during the conntrack dump.
      return (await activity.isConnected(record)) ? 0 : silentMs();
    });
  }

  async clients(id: string, withinMs: number): Promise<readonly AwakeReason[]> {
    return this.#read("clients", id, (record, { activity }) => activity.clients(record, withinMs));
  }

  async outgoingBytes(id: string): Promise<number> {
    return this.#read("traffic", id, async (record, { activity }) => activity.outgoingBytes(record));
  }

  async #read<T>(
    what: string,
    id: string,
    read: (record: EndpointRecord, parts: Parts) => Promise<T>,
  ): Promise<T> {
    try {
      const record = this.#recordOf(id);
      if (record.hold === undefined) throw new Error("the endpoint has no hold");
      return await read(record, this.#openParts());
    } catch (error) {
      throw failed(`read the ${what} of ${id}`, error);
    }
  }

  watch(listener: (id: string) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Subscribes to the holds of a previous agent run, without waiting for the first repair. */
  resume(): void {
    try {
      if (this.#held().length > 0) this.#openParts();
    } catch {
      // The repair loop retries, and logs a persistent failure.
    }
  }

  /** Makes the tables, rules and links match the records. Returns a description of each repair. */
  async reconcile(): Promise<readonly string[]> {
    if (this.#isInstalled === false) return [];
    return this.#lock.run("tables", async () => {
      if (this.#held().length === 0) {
        await this.#uninstall();
        return [];
      }
      const { filter, routes } = this.#openParts();
      const repairs = await filter.ensure();
      const isRuleRestored = routes.addRules();
      // A removed hold loses its set elements before its routes, because a marked packet needs a route.
      await filter.update(this.#held());
      routes.update(this.#held());
      return isRuleRestored ? [...repairs, "a routing rule of the holds was gone"] : repairs;
    });
  }

  /** Restores the routes to the endpoints. Call this after their links are repaired. */
  repairRoutes(): readonly string[] {
    const held = this.#held();
    return held.length === 0 ? [] : this.#openParts().routes.repair(held);
  }

  /** Closes the sockets. The holds stay in effect. */
  async stop(): Promise<void> {
    await this.#lock.run("tables", async () => this.#closeParts());
  }

  /** Sets the neighbour entry first, so that a wake never waits for `nft`, and a new open hold queues nothing. */
  async #change(
    verb: string,
    { id, metricsPort }: HoldSpec,
    apply: (routes: HoldRoutes, record: EndpointRecord) => void,
  ): Promise<void> {
    let isNew = false;
    try {
      let record = this.#recordOf(id);
      isNew = record.hold === undefined;
      if (record.hold === undefined || record.hold.metricsPort !== metricsPort) {
        record = { ...record, hold: omitUndefined({ metricsPort }) };
        this.#ports.records.put(record);
      }
      const { filter, routes } = this.#openParts();
      apply(routes, record);
      if (!filter.has(record)) await this.reconcile();
    } catch (error) {
      // On a kernel that rejects the tables, a recorded hold would make every later repair fail.
      if (isNew) await this.#discard(id).catch(() => {});
      throw failed(`${verb} the hold of ${id}`, error);
    }
  }

  async #discard(id: string): Promise<void> {
    const { hold: _, ...withoutHold } = this.#recordOf(id);
    this.#ports.records.put(withoutHold);
    await this.reconcile();
  }

  #recordOf(id: string): EndpointRecord {
    this.#ports.kernel();
    const record = this.#ports.records.get(id);
    if (record === undefined) throw new Error("the endpoint does not exist");
    return record;
  }

  #held(): readonly EndpointRecord[] {
    return this.#ports.records.all().filter(({ hold }) => hold !== undefined);
  }

  /** The host's table is written first and deleted last, so that table reveals the leftovers of a crash. */
  async #uninstall(): Promise<void> {
    const kernel = this.#ports.kernel();
    const { machineSide, packetFilter, space } = kernel;
    const table = holdTableName(this.#options.key);
    this.#isInstalled ??= packetFilter.hasTable(table);
    if (!this.#isInstalled) return;
    const { routing } = space;
    if (routing !== undefined) {
      const routes = this.#parts?.routing === routing ? this.#parts.routes : new HoldRoutes(kernel, routing);
      routes.removeRules();
      routes.update([]);
    }
    this.#closeParts();
    if (space.exists) await space.runNft(dropTable(table));
    await machineSide.runNft(dropTable(table));
    // A hold may have been created in the meantime.
    this.#isInstalled = this.#parts !== undefined;
  }

  #openParts(): Parts {
    this.#isInstalled = true;
    const kernel = this.#ports.kernel();
    const { machineSide, space } = kernel;
    const { routing } = space;
    if (routing === undefined) throw new Error("the fabric's network namespace is missing");
    if (this.#parts?.routing !== routing) {
      this.#closeParts();
      const routes = new HoldRoutes(kernel, routing);
      routes.update(this.#held());
      const activity = new ClientActivity({ clock: this.#ports.clock, space }, this.#options);
      const filter = new HoldFilter({ space, machineSide, activity }, this.#options);
      this.#parts = { routing, routes, activity, filter, misses: undefined };
    }
    const parts = this.#parts;
    if (parts.misses === undefined) {
      parts.misses = space.watchMisses((miss) => this.#onMiss(parts, miss));
      parts.misses.ended.catch((error: unknown) => {
        parts.misses = undefined;
        this.#ports.log.warn("could not watch for clients of sleeping replicas; retrying in a few seconds", {
          detail: errorMessage(error),
        });
      });
    }
    return parts;
  }

  #closeParts(): void {
    this.#parts?.misses?.close();
    this.#parts?.filter.close();
    this.#parts?.activity.close();
    this.#parts = undefined;
  }

  #onMiss(parts: Parts, { link, address }: NeighbourMiss): void {
    const record = parts.routes.endpointAt(link);
    if (record === undefined || parts !== this.#parts) return;
    if (address === holdNextHop) for (const listener of this.#listeners) listener(record.id);
    // Another process has deleted the permanent entry for the replica's own address.
    else if (address === record.ipv6) parts.routes.configure(record);
  }
}
