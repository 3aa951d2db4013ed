import { expect, test } from "bun:test";
import type { AgentFacts } from "../machine-facts.ts";
import { withoutAgent } from "../query-agent.ts";
import { allowAdvice } from "./allow-commands.ts";
import { blockingChains } from "./inbound-firewall.ts";
import { iptablesEntries } from "./iptables-rules.ts";
import { neededPorts, type Listeners } from "./needed-ports.ts";

/** Returns the advice for ufw, on a machine that accepts only the packets that match one of `accepted`. */
function advised(
  accepted: readonly string[],
  agent: Partial<AgentFacts> = {},
  listeners: Partial<Listeners> = {},
) {
  const saved = `*filter\n:INPUT DROP [0:0]\n${accepted.map((match) => `-A INPUT ${match} -j ACCEPT\n`).join("")}COMMIT\n`;
  const rules = { nftables: [...iptablesEntries("ip", saved), ...iptablesEntries("ip6", saved)] };
  const tunnels = { plain: 7441, encrypted: 51_820 };
  const blockages = neededPorts({ listen: "[::]:7440", ...listeners }, tunnels, {
    ...withoutAgent,
    ...agent,
  }).flatMap((traffic) => blockingChains(rules, traffic, "muster").map((chain) => ({ chain, traffic })));
  return allowAdvice(blockages, { ufw: "on", ruleFiles: new Map(), hasSystemd: true }).split("\n").slice(1);
}

const peers = ["ufw allow 7440/tcp", "ufw allow 7440/udp", "ufw allow 51820/udp"];
const copies = "ufw allow in on mstr-+ to any port 10809:11808 proto tcp";
const network = {
  ...{ node: "1", nodeName: "n1", block: "10.208.0.0/23", encryption: "none", mtuBytes: 1_450 },
  ...{ problems: [], repairs: [], heldPorts: [] },
};

test("a rule for other ports, for part of a range or for Docker's bridge hides no closed port", () => {
  const web = '-p tcp -m multiport --dports 80,443,10809 -m comment --comment "web -j ACCEPT"';
  expect(advised([web, "-i docker0", "-m conntrack --ctstate RELATED,ESTABLISHED"])).toEqual([
    ...peers,
    copies,
  ]);
});

test("a rule for one interface opens only the ports that are used through it", () => {
  expect(advised(["-i mstr-+"])).toEqual(peers);
  expect(advised(["-i eth0"])).toEqual([copies]);
  expect(advised(["-i eth0", "! -i eth0 -p tcp -m tcp --dport 10000:12000"])).toEqual([]);
});

test("a rule for a subnet counts until a test connection fails", () => {
  const copyLinks = [{ from: "n2", to: "n1", usesOverlay: true, passes: false }];
  expect(advised(["-s 2001:db8::/32"])).toEqual([]);
  expect(advised(["-s 2001:db8::/32"], { network, copyLinks })).toEqual([copies]);
});

test("the ports of copies are opened to the address of a node outside the overlay", () => {
  const copyLinks = [{ from: "n1", to: "n2", usesOverlay: false, passes: true }];
  const agent = { network, copyLinks, nodes: [{ name: "n2", addresses: ["192.0.2.2:7440"], self: false }] };
  expect(advised(["-i mstr-+", "-s 192.0.2.2/32"], agent)).toEqual([]);
  expect(advised(["-i mstr-+", "-s 192.0.2.3/32"], agent)).toEqual([
    "ufw allow from 192.0.2.2 to any port 10809:11808 proto tcp",
  ]);
});

test("a WebSocket listener replaces the agent's port, and a loopback listener needs no rule", () => {
  const webSocket = { isOnly: true, listen: "[::]:7480", url: undefined };
  expect(advised(["-p udp"], {}, { webSocket, metricsListen: "127.0.0.1:9440" })).toEqual([
    "ufw allow 7480/tcp",
    copies,
  ]);
});

test("the port of plain VXLAN is advised only for a machine that uses it", () => {
  const vxlan = "ufw allow 7441/udp";
  expect(advised([], { network })).not.toContain(vxlan);
  expect(advised([], {}, { encryption: "off" })).toContain(vxlan);
  expect(advised([], { network: { ...network, plain: [{ peer: "n2", reason: "" }] } })).toContain(vxlan);
});
