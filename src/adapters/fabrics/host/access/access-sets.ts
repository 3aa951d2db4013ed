/** Fills the sets of `access-rules.ts` in each table that has some of them. */
import { addressHex } from "../../../../linux/network/addresses.ts";
import { replicaGateway, type FleetAccess } from "../../../../ports/fabric.ts";
import { addressesOf, type EndpointRecords } from "../endpoints/endpoint-records.ts";
import { vethIpv4 } from "../fabric-table.ts";
import { portKey } from "../nft-table.ts";
import type { OverlayAddressesFile } from "../overlay-addresses.ts";
import { changesTo } from "../services/managed-elements.ts";
import type { ManagedTable } from "../services/managed-table.ts";
import type { AccessSet } from "./access-rules.ts";

export interface AccessSetsPorts {
  readonly records: Pick<EndpointRecords, "all">;
  readonly place: Pick<OverlayAddressesFile, "place">;
}

export class AccessSets {
  readonly #ports: AccessSetsPorts;
  /** Undefined until the agent has set it. Until then, the previous agent run's elements stay. */
  access: FleetAccess | undefined;
  /** The inputs of each table's latest update. */
  readonly #applied = new WeakMap<ManagedTable, readonly unknown[]>();

  constructor(ports: AccessSetsPorts) {
    this.#ports = ports;
  }

  /** Updates `sets` in a table that has been written. Costs little if nothing has changed. */
  async apply(table: ManagedTable, sets: readonly AccessSet[]): Promise<void> {
    const limited = this.#ports.records.all().filter(({ hostPorts }) => hostPorts !== undefined);
    const inputs = [this.access, this.#ports.place.place?.block, ...limited];
    const before = this.#applied.get(table);
    if (before?.length === inputs.length && before.every((input, at) => input === inputs[at])) return;
    this.#applied.set(table, inputs);
    const wanted = this.#elements();
    const changes = sets.flatMap((set) =>
      changesTo(set, wanted.get(set) ?? new Map(), this.access && table.of(set).keys()),
    );
    await table.change("update the machines and their public ports", changes);
  }

  #elements(): ReadonlyMap<string, ReadonlyMap<string, string>> {
    const elements = new Map<string, Map<string, string>>();
    const add = (name: string, address: string | undefined, rest = ""): void => {
      const set = address === undefined ? name : name + (address.includes(":") ? 6 : 4);
      // The rules see a connection to the gateway after its DNAT.
      const seen = address === replicaGateway.ipv4 ? vethIpv4.machine : address;
      const key = (seen === undefined ? "" : addressHex(seen)) + rest;
      elements.set(set, (elements.get(set) ?? new Map<string, string>()).set(key, ""));
    };
    const { machines = [], openPorts = [] } = this.access ?? {};
    const own = Object.values(this.#ports.place.place?.machine ?? {});
    for (const address of [replicaGateway.ipv4, ...own, ...machines]) add("machines", address);
    for (const { address, protocol, port } of openPorts) add("open", address, portKey(protocol, port));
    for (const record of this.#ports.records.all())
      for (const { protocol, container } of record.hostPorts ?? [])
        for (const address of addressesOf(record)) add("declared", address, portKey(protocol, container));
    return elements;
  }
}
