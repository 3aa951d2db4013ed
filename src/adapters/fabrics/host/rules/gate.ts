/**
 * A fail-closed gate: the fabric forwards nothing while its nftables rules are missing. Routes alone would
 * connect every replica to every other, so they apply only to packets marked by the gate's table, which is
 * written after the isolation tables.
 *
 * Until then, packets are dropped silently. Connections stall, and resume once NAT is back.
 */
import { replicaGateway } from "../../../../ports/fabric.ts";
import { netlinkFamily, type NetlinkSocket } from "../kernel/netlink.ts";
import {
  addRoute,
  addRule,
  deleteRule,
  addIfMissing,
  type Route,
  type RoutingRule,
} from "../kernel/routing.ts";
import { replaceRulesScript } from "../nft-table.ts";
import { ManagedTable, type NetfilterAccess } from "../services/managed-table.ts";
import { refusingChain } from "./rule-table.ts";

/** The mark is set only during the route lookup. */
const passMark = 0x2000_0000;
const closedTable = 99;
const preferences = { marked: 900, own: 901, closed: 902, passed: 903 } as const;

/** Returns true if a routing rule with this preference belongs to the gate. */
export function isGateRule(preference: number): boolean {
  return preference >= preferences.marked && preference <= preferences.passed;
}

const routes: readonly Route[] = [
  // Proxy ARP for the gateway address depends on a route lookup, and ARP bypasses the table that sets the
  // mark.
  { to: `${replicaGateway.ipv4}/32`, link: 0, type: "throw", table: closedTable },
  { to: "0.0.0.0/0", link: 0, type: "blackhole", table: closedTable },
  { to: "::/0", link: 0, type: "blackhole", table: closedTable },
];

/**
 * The closing rule is added last. It uses a blackhole table instead of a drop action, because a 0.1.0 agent,
 * which would not rewrite the gate's nftables table, deletes rules that refer to a table.
 */
const rules = ([4, 6] as const).flatMap((version): readonly RoutingRule[] => [
  { version, preference: preferences.passed },
  { version, preference: preferences.marked, mark: passMark, goto: preferences.passed },
  { version, preference: preferences.own, arrivedBy: "lo", goto: preferences.passed },
  // Replica addresses are in fc00::/7. The kernel's next-hop lookup for a new route has no source address, so
  // it passes.
  {
    version,
    preference: preferences.closed,
    table: closedTable,
    ...(version === 6 ? { from: "fc00::/7" } : {}),
  },
]);

export class Gate {
  readonly #table: ManagedTable;
  readonly #routing: NetlinkSocket;
  readonly #text: string;
  #isWanted = false;

  /** `rules` is the name of the isolation table. */
  constructor(fabric: NetfilterAccess, { table, rules }: { readonly table: string; readonly rules: string }) {
    this.#table = new ManagedTable(fabric, { table, sets: [] });
    this.#routing = fabric.openNetlink(netlinkFamily.route);
    // The first line changes nothing, but makes the whole script fail if the isolation table was just
    // flushed.
    this.#text = `add chain inet ${rules} ${refusingChain}\n${replaceRulesScript(table, [
      "chain pass { type filter hook prerouting priority 300; policy accept;",
      `meta mark set meta mark or ${passMark}`,
      "}",
      // Clear the mark, because decapsulated packets would inherit it from the outer packet.
      ...["forward", "input"].flatMap((hook) => [
        `chain passed_${hook} { type filter hook ${hook} priority -300; policy accept;`,
        `meta mark set meta mark and ${~passMark >>> 0}`,
        "}",
      ]),
    ])}`;
  }

  /** Opens the gate. Call this after the isolation rules are written. */
  async open(): Promise<void> {
    this.#isWanted = true;
    await this.repair();
  }

  /**
   * Restores the gate and returns a description of each repair. Call this after the isolation rules are
   * repaired.
   */
  async repair(): Promise<readonly string[]> {
    if (!this.#isWanted) return [];
    const repairs = await this.#table.write(this.#text);
    const added = [
      ...routes.map((route) => addIfMissing(() => addRoute(this.#routing, route))),
      ...rules.map((rule) => addIfMissing(() => addRule(this.#routing, rule))),
    ];
    return added.includes(true) ? [...repairs, "a route or rule of the fabric's gate was gone"] : repairs;
  }

  async remove(): Promise<void> {
    this.#isWanted = false;
    removeGate(this.#routing);
    await this.#table.remove();
  }

  /** Closes the sockets. The gate stays in effect. */
  close(): void {
    this.#table.close();
    this.#routing.close();
  }
}

/** Removes the gate's routing rules, so that the fabric forwards even without nftables rules. */
export function removeGate(routing: NetlinkSocket): void {
  for (const rule of rules.toReversed()) deleteRule(routing, rule);
}
