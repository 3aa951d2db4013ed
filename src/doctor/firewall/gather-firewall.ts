/** Reads the machine's firewall rules, and finds the files from which a boot loads them. Changes nothing. */
import { existsSync, readFileSync } from "node:fs";
import * as v from "valibot";
import type { MachineFacts, NeededPort, RuleFile } from "../machine-facts.ts";
import { tryProgram } from "../try-program.ts";
import { isIptablesChain } from "./allow-commands.ts";
import { blockingChains } from "./inbound-firewall.ts";
import { iptablesEntries } from "./iptables-rules.ts";

/** The prefix of Muster's own nftables tables, which do not count as a firewall. */
const ownTables = "muster";
/** The last rule of the agent's routing guard, in the JSON of `nft`. */
const guardCounter = v.object({
  rule: v.object({
    table: v.literal("muster-routing"),
    expr: v.tuple([v.object({ counter: v.object({ packets: v.number() }) })]),
  }),
});

/** The files of Debian, Red Hat and Arch, each with the service that loads it. */
const bootFiles = {
  nft: { "/etc/nftables.conf": "nftables", "/etc/sysconfig/nftables.conf": "nftables" },
  ip: {
    "/etc/iptables/rules.v4": "netfilter-persistent",
    "/etc/sysconfig/iptables": "iptables",
    "/etc/iptables/iptables.rules": "iptables",
  },
  ip6: {
    "/etc/iptables/rules.v6": "netfilter-persistent",
    "/etc/sysconfig/ip6tables": "ip6tables",
    "/etc/iptables/ip6tables.rules": "ip6tables",
  },
} as const;

/** `forwardChains` are the chains that block forwarded packets. Finds no rules without root. */
export async function gatherFirewall(
  needed: readonly NeededPort[],
  forwardChains: readonly string[],
): Promise<Pick<MachineFacts, "closedPorts" | "firewall" | "unroutedPackets">> {
  const [listed, ipv4, ipv6] = await Promise.all([
    outputOf(["nft", "--json", "list", "ruleset"]),
    outputOf(["iptables-save"]),
    outputOf(["ip6tables-save"]),
  ]);
  const native: unknown = Object(JSON.parse(listed || "{}")).nftables;
  // A later entry for a chain replaces the earlier one and its rules.
  const rules = { nftables: [native, iptablesEntries("ip", ipv4), iptablesEntries("ip6", ipv6)].flat() };
  const closedPorts = needed
    .map((port) => ({ ...port, chains: blockingChains(rules, port, ownTables) }))
    .filter(({ chains }) => chains.length > 0);
  const hasSystemd = existsSync("/run/systemd/system");
  const ruleFiles = new Map<string, RuleFile>();
  for (const chain of new Set([...forwardChains, ...closedPorts.flatMap(({ chains }) => chains)])) {
    const file = hasSystemd ? await ruleFileOf(chain) : undefined;
    if (file !== undefined) ruleFiles.set(chain, file);
  }
  const ufw = !ipv4.includes(":ufw-user-input ")
    ? "off"
    : ipv6.includes(":ufw6-user-input ")
      ? "on"
      : "ipv4-only";
  const [unroutedPackets] = [native]
    .flat()
    .flatMap((entry) => (v.is(guardCounter, entry) ? entry.rule.expr[0].counter.packets : []));
  return { closedPorts, firewall: { ufw, ruleFiles, hasSystemd }, unroutedPackets };
}

async function ruleFileOf(chain: string): Promise<RuleFile | undefined> {
  const nft = await loadedFile(bootFiles.nft);
  if (nft !== undefined) {
    // A rule for a chain that the file does not create would make the whole file fail at boot. With --check, the
    // kernel validates the script and discards it.
    const script = `flush ruleset\ninclude "${nft}"\ninsert rule ${chain} accept\n`;
    const checked = await tryProgram(["nft", "--check", "--file", "-"], script);
    if (checked?.exitCode === 0) return { format: "nft", path: nft };
  }
  if (!isIptablesChain(chain)) return undefined;
  const path = await loadedFile(chain.startsWith("ip6") ? bootFiles.ip6 : bootFiles.ip);
  return path !== undefined && /^\*filter/m.test(readFileSync(path, "utf8"))
    ? { format: "iptables", path }
    : undefined;
}

async function loadedFile(services: Readonly<Record<string, string>>): Promise<string | undefined> {
  for (const [path, service] of Object.entries(services))
    if (existsSync(path) && (await tryProgram(["systemctl", "is-enabled", service]))?.exitCode === 0)
      return path;
  return undefined;
}

async function outputOf(command: readonly [string, ...string[]]): Promise<string> {
  const result = await tryProgram(command);
  return result?.exitCode === 0 ? result.out : "";
}
