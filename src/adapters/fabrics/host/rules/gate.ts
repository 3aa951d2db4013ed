/**
 * The fabric forwards nothing while its packet filter is gone. Routes alone would lead every replica to every other one, so they are
 * used only for packets that a table has marked, and that table is written after those that say who reaches whom.
 *
 * Until then packets are dropped without a word: connections wait, and go on when their addresses are translated again.
 */
import { replicaGateway } from "../../../../ports/fabric.ts";
import { netlinkFamily, type NetlinkSocket } from "../kernel/netlink.ts";
import { addRoute, addRule, deleteRule, isAdded, type Route, type RoutingRule } from "../kernel/routing.ts";
import { rulesAnew } from "../nft-table.ts";
import { KeptTable, type FilterSide } from "../services/kept-table.ts";
import { refusingChain } from "./rule-table.ts";

/** Set only while a packet's route is looked for. */
const passMark = 0x2000_0000;
const closedTable = 99;
const preferences = { marked: 900, own: 901, closed: 902, passed: 903 } as const;

/** Whether a routing rule of this preference is the gate's. */
export function isOfGate(preference: number): boolean {
  return preference >= preferences.marked && preference <= preferences.passed;
}

const routes: readonly Route[] = [
  // The fabric answers a replica's question for the gateway's hardware address by its routes, and no table sees that.
  { to: `${replicaGateway.ipv4}/32`, link: 0, type: "throw", table: closedTable },
  { to: "0.0.0.0/0", link: 0, type: "blackhole", table: closedTable },
  { to: "::/0", link: 0, type: "blackhole", table: closedTable },
];

/**
 * The one that closes is made last. It names a table and does not drop by itself: an agent of 0.1.0, which would not write
 * the gate's table again, removes such rules.
 */
const rules = ([4, 6] as const).flatMap((version): readonly RoutingRule[] => [
  { version, preference: preferences.passed },
  { version, preference: preferences.marked, mark: passMark, goto: preferences.passed },
  { version, preference: preferences.own, arrivedBy: "lo", goto: preferences.passed },
  // Replicas have addresses of fc00::/7. The kernel's own look for the next hop of a new route has no sender, and passes.
  {
    version,
    preference: preferences.closed,
    table: closedTable,
    ...(version === 6 ? { from: "fc00::/7" } : {}),
  },
]);

export class Gate {
  readonly #table: KeptTable;
  readonly #routing: NetlinkSocket;
  readonly #text: string;
  #isWanted = false;

  /** `rules` is the table that says who reaches whom. */
  constructor(fabric: FilterSide, { table, rules }: { readonly table: string; readonly rules: string }) {
    this.#table = new KeptTable(fabric, { table, sets: [] });
    this.#routing = fabric.openNetlink(netlinkFamily.route);
    // The first line changes nothing, and has all of it refused when the rules were flushed a moment ago.
    this.#text = `add chain inet ${rules} ${refusingChain}\n${rulesAnew(table, [
      "chain pass { type filter hook prerouting priority 300; policy accept;",
      `meta mark set meta mark or ${passMark}`,
      "}",
      // What the tunnel unpacks would have the mark of the packet around it.
      ...["forward", "input"].flatMap((hook) => [
        `chain passed_${hook} { type filter hook ${hook} priority -300; policy accept;`,
        `meta mark set meta mark and ${~passMark >>> 0}`,
        "}",
      ]),
    ])}`;
  }

  /** Once the rules are written. */
  async open(): Promise<void> {
    this.#isWanted = true;
    await this.repair();
  }

  /** Once the rules are whole again. Says what was missing. */
  async repair(): Promise<readonly string[]> {
    if (!this.#isWanted) return [];
    const repairs = await this.#table.write(this.#text);
    const added = [
      ...routes.map((route) => isAdded(() => addRoute(this.#routing, route))),
      ...rules.map((rule) => isAdded(() => addRule(this.#routing, rule))),
    ];
    return added.includes(true) ? [...repairs, "a route or rule of the fabric's gate was gone"] : repairs;
  }

  async remove(): Promise<void> {
    this.#isWanted = false;
    removeGate(this.#routing);
    await this.#table.remove();
  }

  /** It goes on as it is. */
  close(): void {
    this.#table.close();
    this.#routing.close();
  }
}

/** The fabric forwards without a packet filter again. */
export function removeGate(routing: NetlinkSocket): void {
  for (const rule of rules.toReversed()) deleteRule(routing, rule);
}
