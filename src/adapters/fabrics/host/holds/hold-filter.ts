/** Keeps the holds' nftables tables in line with the endpoint records. */
import type { EndpointRecord } from "../endpoints/endpoint-records.ts";
import { addressText } from "../../../../linux/network/addresses.ts";
import type { ElementChange } from "../services/managed-elements.ts";
import { ManagedTable, type NetfilterAccess } from "../services/managed-table.ts";
import type { ClientActivity } from "./client-activity.ts";
import { fabricHoldTables, holdElements, holdSets, holdTableName, machineHoldTable } from "./hold-tables.ts";

const endpointSets: readonly string[] = Object.values(holdSets.endpoints);
const fabricSets = [...endpointSets, ...Object.values(holdSets.scrape)];

export interface HoldFilterPorts {
  readonly space: NetfilterAccess;
  readonly machineSide: NetfilterAccess;
  readonly activity: Pick<ClientActivity, "reset">;
}

export class HoldFilter {
  readonly #activity: HoldFilterPorts["activity"];
  readonly #key: string;
  readonly #machine: ManagedTable;
  readonly #fabric: ManagedTable;
  #isWritten = false;
  /** The records that the set elements match. */
  #records: readonly EndpointRecord[] | undefined;

  constructor(ports: HoldFilterPorts, { key }: { readonly key: string }) {
    const table = holdTableName(key);
    this.#activity = ports.activity;
    this.#key = key;
    this.#machine = new ManagedTable(ports.machineSide, { table, sets: endpointSets });
    this.#fabric = new ManagedTable(ports.space, { table, sets: fabricSets });
  }

  has(record: EndpointRecord): boolean {
    return this.#records?.includes(record) === true;
  }

  /**
   * Writes or repairs the tables, and returns a description of each repair. A rewrite is atomic and keeps the
   * set elements, so the holds of a previous agent run stay in effect.
   */
  async ensure(): Promise<readonly string[]> {
    if (this.#isWritten) return [...(await this.#fabric.repair()), ...(await this.#machine.repair())];
    await this.#machine.write(machineHoldTable(this.#key));
    await this.#fabric.write(...fabricHoldTables(this.#key));
    this.#isWritten = true;
    return [];
  }

  /** Updates the set elements. `records` are all endpoints that have a hold. */
  async update(records: readonly EndpointRecord[]): Promise<void> {
    const before = this.#records;
    if (before?.length === records.length && records.every((record, at) => record === before[at])) return;
    const elements = records.flatMap(holdElements);
    const changes = changesOf(this.#fabric, fabricSets, elements);
    await this.#machine.change("update the holds", changesOf(this.#machine, endpointSets, elements));
    await this.#fabric.change("update the holds", changes);
    for (const { set, key, value } of changes)
      if (value === undefined && endpointSets.includes(set))
        this.#activity.reset(addressText(Buffer.from(key, "hex")));
    this.#records = records;
  }

  close(): void {
    this.#machine.close();
    this.#fabric.close();
  }
}

function changesOf(
  table: ManagedTable,
  sets: readonly string[],
  elements: readonly ElementChange[],
): readonly ElementChange[] {
  return sets.flatMap((set) => {
    const wanted = elements.filter((element) => element.set === set);
    const keys = new Set(wanted.map(({ key }) => key));
    const stale = [...table.of(set).keys()].filter((key) => !keys.has(key));
    return [...stale.map((key) => ({ set, key, value: undefined })), ...wanted];
  });
}
