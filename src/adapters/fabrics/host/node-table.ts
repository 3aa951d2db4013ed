/**
 * The table of published ports through its life: written when the first endpoint comes, gone with the
 * last one, and as it was again when somebody changes it.
 *
 * A file says that it may be there, from before it is written until after it is gone: an agent that
 * starts without endpoints then knows whether a crash left it, and runs no program when not.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { commandName } from "../../../model/advice-words.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { EndpointRecord } from "./endpoints/endpoint-records.ts";
import { dropTable, elementsOf, nodeTableRules, publicationSets, type NftTableOptions } from "./nft-table.ts";
import type { PacketFilter } from "./kernel/packet-filter.ts";
import { KeptTable, type FilterSide } from "./services/kept-table.ts";
import { loopbackResolver } from "./kernel/uplink.ts";

export interface NodeTablePorts {
  readonly log: Logger;
  /** What the table has to say, as of the call. */
  readonly records: () => readonly EndpointRecord[];
  readonly packetFilter: PacketFilter;
  readonly side: FilterSide;
  /** The machine's, as hexadecimal bytes. */
  readonly ownAddresses: () => ReadonlySet<string>;
}

export interface NodeTableOptions extends Omit<NftTableOptions, "loopbackResolver"> {
  readonly statePath: string;
  /** What a firewall has to allow. */
  readonly interfacePrefix: string;
  /** Says which resolvers the machine asks. */
  readonly resolverPath: string;
}

export class NodeTable {
  readonly #ports: NodeTablePorts;
  readonly #options: NodeTableOptions;
  readonly #table: KeptTable;
  readonly #marker: string;
  /** Endpoints that are being taken away: their records go last. */
  readonly #withdrawn = new Set<string>();
  #written: Promise<void> | undefined;
  #stoppingChains = "";

  constructor(ports: NodeTablePorts, options: NodeTableOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#table = new KeptTable(ports.side, { table: options.table, sets: publicationSets });
    this.#marker = join(options.statePath, "table");
  }

  /** After the last record: also what an agent that was killed has left. */
  async drop(): Promise<void> {
    if (this.#written === undefined && !existsSync(this.#marker)) return;
    this.#written = undefined;
    await this.#ports.side.runNft(dropTable(this.#options.table));
    // Another endpoint may have come meanwhile; then the file is its.
    if (this.#written === undefined) rmSync(this.#marker, { force: true });
  }

  /** The record is among the records already. */
  async publish(record: EndpointRecord): Promise<void> {
    this.#withdrawn.delete(record.id);
    await this.#ensure();
    await this.#sync(`publish ports of ${record.owner}`);
    this.#forgetDatagrams(record);
  }

  /** Replicas have got other addresses while they ran: datagrams are led there, and connections stay where they are. */
  async republish(records: readonly EndpointRecord[]): Promise<void> {
    if (this.#written === undefined) return;
    await this.#ensure();
    await this.#sync("publish ports");
    for (const record of records) this.#forgetDatagrams(record);
  }

  async withdraw(record: EndpointRecord): Promise<void> {
    if (this.#written === undefined && !existsSync(this.#marker)) return;
    this.#withdrawn.add(record.id);
    await this.#ensure();
    await this.#sync(`withdraw ports of ${record.owner}`);
    this.#forget(record, (filter) => {
      if (record.ports.some(({ published }) => published !== undefined))
        for (const ipv4 of new Set([record.ipv4, record.fleetIpv4 ?? record.ipv4]))
          filter.forgetReplica(ipv4, record.ipv6);
    });
  }

  /** Puts back what somebody changed, and says what it was; an agent that starts writes its own. */
  async repair(): Promise<readonly string[]> {
    const isNew = this.#written === undefined;
    await this.#ensure();
    if (isNew) return [];
    this.#tellOfFirewall();
    return this.#table.repair();
  }

  close(): void {
    this.#table.close();
  }

  #ensure(): Promise<void> {
    this.#written ??= this.#write().catch((error: unknown) => {
      this.#written = undefined;
      // Where nft is missing nothing was written, and nothing waits to be taken back.
      if (!this.#ports.packetFilter.hasTable(this.#options.table)) rmSync(this.#marker, { force: true });
      throw error;
    });
    return this.#written;
  }

  async #write(): Promise<void> {
    mkdirSync(this.#options.statePath, { recursive: true, mode: 0o700 });
    writeFileSync(this.#marker, `${this.#options.table}\n`);
    this.#tellOfFirewall();
    const resolver = loopbackResolver(this.#options.resolverPath);
    await this.#table.write(nodeTableRules({ ...this.#options, loopbackResolver: resolver }));
    await this.#sync("publish ports");
  }

  /** Makes the elements those of the records. */
  async #sync(what: string): Promise<void> {
    const all = this.#ports.records();
    const records = all.filter(({ id }) => !this.#withdrawn.has(id));
    if (records.length === all.length) this.#withdrawn.clear();
    // Of its addresses a replica answers datagrams with the one that others know.
    const publications = records.map((record) => ({ ...record, ipv4: record.fleetIpv4 ?? record.ipv4 }));
    const changes = [...elementsOf(publications)].flatMap(([set, wanted]) => [
      ...[...this.#table.of(set).keys()]
        .filter((key) => !wanted.has(key))
        .map((key) => ({ set, key, value: undefined })),
      ...[...wanted].map(([key, value]) => ({ set, key, value })),
    ]);
    await this.#table.change(what, changes);
  }

  /** A firewall may be started at any time; no table of ours can let through what another one stops. */
  #tellOfFirewall(): void {
    const { interfacePrefix } = this.#options;
    const chains = this.#ports.packetFilter
      .stoppingChains(interfacePrefix)
      .map(({ chain }) => chain)
      .join(", ");
    if (chains !== "" && chains !== this.#stoppingChains)
      this.#ports.log.warn(
        "a firewall drops or rejects what this machine forwards; replicas are cut off unless it allows them",
        { chains, allow: `interfaces ${interfacePrefix}*`, next: `${commandName("run-doctor")} says how` },
      );
    this.#stoppingChains = chains;
  }

  #forgetDatagrams(record: EndpointRecord): void {
    this.#forget(record, (filter) => {
      const ports = record.ports.filter(({ protocol }) => protocol === "udp");
      const addresses = ports.length === 0 ? new Set<string>() : this.#ports.ownAddresses();
      for (const { published } of ports)
        if (published !== undefined) filter.forgetDatagrams(published, addresses);
    });
  }

  /** A connection too many that is remembered is no reason to fail. */
  #forget({ id }: EndpointRecord, forget: (filter: PacketFilter) => void): void {
    try {
      forget(this.#ports.packetFilter);
    } catch (error) {
      this.#ports.log.warn("connections were not forgotten", { endpoint: id, detail: String(error) });
    }
  }
}
