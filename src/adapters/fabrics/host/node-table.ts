/**
 * Lifecycle of the host's nftables table for published ports: written for the first replica, deleted with the
 * last, and restored after external changes.
 *
 * A marker file is created before the table and deleted after it. An agent that starts without replicas and
 * finds the marker runs `nft` to delete the table, which a crash may have left behind.
 */
import { existsSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { writeIfChanged } from "../../../linux/files.ts";
import { placeOf } from "../../../model/network/host-port.ts";
import { commandName } from "../../../model/problems/advice-text.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { AccessSets } from "./access/access-sets.ts";
import { addressesOf, type EndpointRecord } from "./endpoints/endpoint-records.ts";
import {
  dropTable,
  elementsOf,
  nodeAccessSets,
  nodeTableRules,
  portKey,
  publicationSets,
  type NftTableOptions,
} from "./nft-table.ts";
import type { PacketFilter } from "./kernel/packet-filter.ts";
import { changesTo } from "./services/managed-elements.ts";
import { ManagedTable, type NetfilterAccess } from "./services/managed-table.ts";
import { loopbackResolver } from "./kernel/uplink.ts";

export interface NodeTablePorts {
  readonly log: Logger;
  /** Returns the current endpoint records, which define the table's contents. */
  readonly records: () => readonly EndpointRecord[];
  readonly accessSets: AccessSets;
  readonly packetFilter: PacketFilter;
  readonly side: NetfilterAccess;
  /** Returns the host's addresses as hexadecimal bytes. */
  readonly ownAddresses: () => ReadonlySet<string>;
}

export interface NodeTableOptions extends Omit<NftTableOptions, "loopbackResolver"> {
  readonly statePath: string;
  /** Interface name prefix that a firewall must allow. */
  readonly interfacePrefix: string;
  /** Path of the machine's resolv.conf. */
  readonly resolverPath: string;
}

export class NodeTable {
  readonly #ports: NodeTablePorts;
  readonly #options: NodeTableOptions;
  readonly #table: ManagedTable;
  readonly #marker: string;
  /**
   * IDs of endpoints that are being removed. Their on-disk records are deleted last, so `records()` still
   * returns them.
   */
  readonly #withdrawn = new Set<string>();
  readonly #staleAddresses: string[] = [];
  #written: Promise<void> | undefined;
  #stoppingChains = "";

  constructor(ports: NodeTablePorts, options: NodeTableOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#table = new ManagedTable(ports.side, {
      table: options.table,
      sets: [...publicationSets, ...nodeAccessSets],
    });
    this.#marker = join(options.statePath, "table");
  }

  /**
   * Deletes the table, even one left by a killed agent. Call this after the last endpoint record is deleted.
   */
  async drop(): Promise<void> {
    if (this.#written === undefined && !existsSync(this.#marker)) return;
    this.#written = undefined;
    await this.#ports.side.runNft(dropTable(this.#options.table));
    // If an endpoint was attached in the meantime, the marker must stay.
    if (this.#written === undefined) rmSync(this.#marker, { force: true });
  }

  /** Publishes an endpoint's ports. `record` must already be stored. */
  async publish(record: EndpointRecord): Promise<void> {
    this.#withdrawn.delete(record.id);
    await this.#ensure();
    await this.#sync(`publish ports of ${record.owner}`, record);
    this.#deletePortConntrack(record);
  }

  /**
   * Updates the table after running replicas got new addresses or private ports. UDP flows follow the change, and
   * the TCP connections of public clients to a private port end.
   */
  async republish(records: readonly EndpointRecord[]): Promise<void> {
    if (this.#written === undefined) return;
    await this.#ensure();
    await this.#sync("publish ports");
    for (const record of records) this.#deletePortConntrack(record, true);
  }

  async applyAccess(): Promise<void> {
    if (this.#written === undefined) return;
    await this.#written;
    await this.#ports.accessSets.apply(this.#table, nodeAccessSets);
  }

  async withdraw(record: EndpointRecord): Promise<void> {
    if (this.#written === undefined && !existsSync(this.#marker)) return;
    this.#withdrawn.add(record.id);
    await this.#ensure();
    await this.#sync(`withdraw ports of ${record.owner}`, record);
    if (record.ports.every(({ published }) => published === undefined)) return;
    // Endpoints that are withdrawn in the same turn of the event loop share one dump of the conntrack table.
    this.#staleAddresses.push(...addressesOf(record));
    await new Promise(setImmediate);
    const addresses = this.#staleAddresses.splice(0);
    if (addresses.length > 0)
      this.#deleteConntrack(record, (filter) => filter.deleteReplicaConntrack(addresses));
  }

  /**
   * Undoes external changes and returns a description of each. The first call of an agent run only writes the
   * table.
   */
  async repair(): Promise<readonly string[]> {
    const isNew = this.#written === undefined;
    await this.#ensure();
    if (isNew) return [];
    await this.applyAccess();
    this.#warnAboutFirewall();
    return this.#table.repair();
  }

  close(): void {
    this.#table.close();
  }

  #ensure(): Promise<void> {
    this.#written ??= this.#write().catch((error: unknown) => {
      this.#written = undefined;
      // If nothing was written, as when nft is missing, there is nothing to clean up later.
      if (!this.#ports.packetFilter.hasTable(this.#options.table)) rmSync(this.#marker, { force: true });
      throw error;
    });
    return this.#written;
  }

  async #write(): Promise<void> {
    mkdirSync(this.#options.statePath, { recursive: true, mode: 0o700 });
    writeIfChanged(this.#marker, `${this.#options.table}\n`);
    this.#warnAboutFirewall();
    const { accessSets, packetFilter, records } = this.#ports;
    const options = { ...this.#options, loopbackResolver: loopbackResolver(this.#options.resolverPath) };
    // A table of protocol 6 has no permitted endpoints yet, and its replicas must not be refused in between.
    const mayBeOld =
      packetFilter.hasTable(options.table) && records().every(({ reach }) => reach === undefined);
    for (const admitsReplicas of mayBeOld ? [true, false] : [false]) {
      await this.#table.write(nodeTableRules({ ...options, admitsReplicas }));
      await Promise.all([this.#sync("publish ports"), accessSets.apply(this.#table, nodeAccessSets)]);
    }
  }

  /** Updates the set elements to match the records: all elements, or only those of `changed`. */
  async #sync(what: string, changed?: EndpointRecord): Promise<void> {
    const all = this.#ports.records();
    const records = all.filter(({ id }) => !this.#withdrawn.has(id));
    if (records.length === all.length) this.#withdrawn.clear();
    const numbersOf = ({ ports, networkMode }: EndpointRecord): readonly number[] =>
      ports.flatMap(({ published, container }) => (networkMode === "host" ? container : (published ?? [])));
    const numbers = changed && numbersOf(changed);
    const sharers = records.filter(
      (one) => one.id === (changed?.id ?? one.id) || numbersOf(one).some((port) => numbers?.includes(port)),
    );
    const own = changed && elementsOf([changed]);
    const changes = [...elementsOf(sharers)].flatMap(([set, wanted]) =>
      changesTo(set, wanted, (own?.get(set) ?? this.#table.of(set)).keys()).filter(
        ({ key }) => own?.get(set)?.has(key) ?? true,
      ),
    );
    await this.#table.change(what, changes);
  }

  /**
   * Logs a warning if a firewall blocks forwarding. A firewall may start at any time, and Muster's tables
   * cannot accept a packet that the firewall drops.
   */
  #warnAboutFirewall(): void {
    const { interfacePrefix } = this.#options;
    const chains = this.#ports.packetFilter
      .stoppingChains(interfacePrefix)
      .map(({ chain }) => chain)
      .join(", ");
    if (chains !== "" && chains !== this.#stoppingChains)
      this.#ports.log.warn(
        "a firewall drops or rejects forwarded packets; replicas are cut off until the firewall allows replica traffic",
        {
          chains,
          allow: `interfaces ${interfacePrefix}*`,
          next: `run ${commandName("run-doctor")} for instructions`,
        },
      );
    this.#stoppingChains = chains;
  }

  #deletePortConntrack(record: EndpointRecord, withPrivateTcp = false): void {
    this.#deleteConntrack(record, (filter) => {
      const ofHost = record.networkMode === "host" ? (record.privatePorts ?? []) : [];
      for (const place of [...record.ports, ...ofHost].map(placeOf)) {
        const isEnded = withPrivateTcp && this.#table.of("private").has(portKey(place.protocol, place.port));
        if (place.port !== 0 && (place.protocol === "udp" || isEnded))
          filter.deletePortConntrack(place, this.#ports.ownAddresses(), this.#table);
      }
    });
  }

  /**
   * Deletes conntrack entries. A failure is only logged, because a stale entry should not make an attach or
   * detach fail.
   */
  #deleteConntrack({ id }: EndpointRecord, deleteConntrack: (filter: PacketFilter) => void): void {
    try {
      deleteConntrack(this.#ports.packetFilter);
    } catch (error) {
      this.#ports.log.warn(
        "could not delete a replica's conntrack entries; existing flows may keep their old destination",
        { endpoint: id, detail: String(error) },
      );
    }
  }
}
