/**
 * Two nftables tables that restrict the tunnel to the fleet's nodes and mark each connection with the node it
 * came from.
 */
import type { NodeId } from "../../../../model/ids.ts";
import { uint32 } from "../../../../linux/network/netlink.ts";
import { repairEach } from "../repair-steps.ts";
import type { ElementChange } from "../services/managed-elements.ts";
import { ManagedTable, type NetfilterAccess } from "../services/managed-table.ts";
import { tunnelLinks } from "./kernel-entry.ts";
import {
  blockSet,
  closedLinkSet,
  entrySet,
  fabricTunnelTable,
  machineTunnelTable,
  memberSets,
  type TunnelTableOptions,
} from "./tunnel-chains.ts";
import { familyOf, macOf, markOf, networkBytes } from "./tunnel-entries.ts";

export interface MemberFilterPorts {
  readonly machine: NetfilterAccess;
  readonly fabric: NetfilterAccess;
}

const fabricSets = [entrySet, blockSet, closedLinkSet];

export class MemberFilter {
  readonly #machine: ManagedTable;
  readonly #fabric: ManagedTable;
  #wanted: Readonly<Record<string, ReadonlyMap<string, string>>> = {};

  constructor({ machine, fabric }: MemberFilterPorts, table: string) {
    this.#machine = new ManagedTable(machine, { table, sets: Object.values(memberSets) });
    this.#fabric = new ManagedTable(fabric, { table, sets: fabricSets });
  }

  /**
   * Writes both tables. Call this first, and again whenever the options change. Nodes admitted by a previous
   * agent run stay admitted.
   */
  async write(options: TunnelTableOptions): Promise<void> {
    await Promise.all([
      this.#machine.write(machineTunnelTable(options)),
      this.#fabric.write(fabricTunnelTable(options)),
    ]);
  }

  /**
   * Sets the addresses that may send unencrypted packets, the peer numbers for conntrack marks, and the IPv4
   * blocks of all other nodes.
   */
  async setMembers(
    sources: readonly string[],
    numbers: ReadonlyMap<NodeId, number>,
    blocks: readonly string[],
  ): Promise<void> {
    const addresses = new Set(sources);
    const ofFamily = (family: 4 | 6) =>
      new Map(
        [...addresses].filter((address) => familyOf(address) === family).map((address) => [address, ""]),
      );
    const marks = [...numbers].map(([node, number]): [string, string] => [
      macOf(node),
      uint32(markOf(number)).toString("hex"),
    ]);
    const unused = ([4, 6] as const).filter((family) => ofFamily(family).size === 0);
    this.#wanted = {
      [closedLinkSet]: new Map(
        unused.map((family) => [Buffer.from(tunnelLinks[family]).toString("hex").padEnd(32, "0"), ""]),
      ),
      [memberSets[4]]: ofFamily(4),
      [memberSets[6]]: ofFamily(6),
      [entrySet]: new Map(marks),
      [blockSet]: new Map(blocks.map((block) => [networkBytes(block), ""])),
    };
    const what = "update the tunnel's member sets";
    // Compute each diff just before applying it. While this call waits for a table repair, a later call may
    // replace `#wanted`.
    await this.#machine.change(what, this.#changes(this.#machine, Object.values(memberSets)));
    await this.#fabric.change(what, this.#changes(this.#fabric, fabricSets));
  }

  /** Repairs both tables, and returns a human-readable description of each repair. */
  async repair(): Promise<readonly string[]> {
    return repairEach([() => this.#machine.repair(), () => this.#fabric.repair()]);
  }

  async remove(): Promise<void> {
    await Promise.all([this.#machine.remove(), this.#fabric.remove()]);
  }

  close(): void {
    this.#machine.close();
    this.#fabric.close();
  }

  #changes(table: ManagedTable, sets: readonly string[]): readonly ElementChange[] {
    return sets.flatMap((set) => {
      const wanted = this.#wanted[set] ?? new Map<string, string>();
      const stale = [...table.of(set).keys()].filter((key) => !wanted.has(key));
      return [
        ...stale.map((key) => ({ set, key, value: undefined })),
        ...[...wanted].map(([key, value]) => ({ set, key, value })),
      ];
    });
  }
}
