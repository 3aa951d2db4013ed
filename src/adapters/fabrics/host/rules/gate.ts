/**
 * A fail-closed gate: the fabric forwards nothing while its nftables rules are missing. Without those rules,
 * every replica could reach every other, even across Muster namespaces. Routing rules therefore send packets
 * to a blackhole unless the gate's nftables table has marked them. That table is written only after the
 * isolation tables.
 *
 * While the gate is closed, packets are dropped silently. Connections stall, and resume once the tables are
 * restored.
 */
import { replicaGateway } from "../../../../ports/fabric.ts";
import { netlinkFamily, type NetlinkSocket } from "../../../../linux/network/netlink.ts";
import {
  addRoute,
  addRule,
  deleteRule,
  addIfMissing,
  type Route,
  type RoutingRule,
} from "../../../../linux/network/routing.ts";
import { interfacePrefix } from "../kernel-names.ts";
import { replaceRulesScript } from "../nft-table.ts";
import { ManagedTable, type NetfilterAccess } from "../services/managed-table.ts";
import { refusingChain } from "./rule-table.ts";

/**
 * Packet mark that lets a packet through the gate. It is set just before the route lookup and cleared right
 * after.
 */
const passMark = 0x2000_0000;
const closedTable = 99;
const preferences = { marked: 900, own: 901, closed: 902, passed: 903 } as const;

/** Returns true if a routing rule with this preference belongs to the gate. */
export function isGateRule(preference: number): boolean {
  return preference >= preferences.marked && preference <= preferences.passed;
}

const routes: readonly Route[] = [
  // Exempt the gateway address. Proxy ARP needs a successful route lookup for that address, and ARP packets
  // are marked only if the kernel supports `proxyArpScript`.
  { to: `${replicaGateway.ipv4}/32`, link: 0, type: "throw", table: closedTable },
  { to: "0.0.0.0/0", link: 0, type: "blackhole", table: closedTable },
  { to: "::/0", link: 0, type: "blackhole", table: closedTable },
];

/** The gate's routing rules, in the order in which they are added: the rule that blocks traffic comes last. */
const rules = ([4, 6] as const).flatMap((version): readonly RoutingRule[] => [
  { version, preference: preferences.passed },
  { version, preference: preferences.marked, mark: passMark, goto: preferences.passed },
  { version, preference: preferences.own, arrivedBy: "lo", goto: preferences.passed },
  // For IPv6, block only sources in fc00::/7, which contains all replica addresses. This exempts the next-hop
  // lookup that the kernel makes when a route is added, which has no source address.
  {
    version,
    preference: preferences.closed,
    table: closedTable,
    ...(version === 6 ? { from: "fc00::/7" } : {}),
  },
]);

/**
 * Returns a script that marks the replicas' ARP packets, so that proxy ARP covers every routed address. A
 * unikernel with the prefix length 0 needs this. ARP is never forwarded, so the table may outlive the gate.
 */
function proxyArpScript(table: string): string {
  return [
    `add table arp ${table}`,
    `flush table arp ${table}`,
    `add chain arp ${table} pass { type filter hook input priority 0; policy accept; }`,
    `add rule arp ${table} pass iifname "${interfacePrefix}*" meta mark set ${passMark}`,
    "",
  ].join("\n");
}

export class Gate {
  readonly #table: ManagedTable;
  readonly #routing: NetlinkSocket;
  readonly #texts: readonly string[];
  #isWanted = false;

  /** `rules` is the name of the isolation table. */
  constructor(fabric: NetfilterAccess, { table, rules }: { readonly table: string; readonly rules: string }) {
    this.#table = new ManagedTable(fabric, { table, sets: [] });
    this.#routing = fabric.openNetlink(netlinkFamily.route);
    // The script's first line adds a chain that already exists in the isolation table. That line is a no-op,
    // unless the isolation table was just deleted: in that case the whole script fails and the gate stays
    // closed.
    const text = `add chain inet ${rules} ${refusingChain}\n${replaceRulesScript(table, [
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
    // The second script is for kernels without the nftables family `arp`.
    this.#texts = [text + proxyArpScript(table), text];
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
    const repairs = await this.#table.write(...this.#texts);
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
