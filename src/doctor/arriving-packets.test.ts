import { expect, test } from "bun:test";
import { chainsThatStop, type Arrival } from "./arriving-packets.ts";

const tunnel: Arrival = { protocol: "udp", port: 7_441, isUntracked: true };
const agents: Arrival = { protocol: "tcp", port: 7_440, isUntracked: false };

const place = { family: "inet", table: "wall" };
const match = (left: object, right: unknown, op = "==") => ({ match: { op, left, right } });
const port = (protocol: string, right: unknown) => match({ payload: { protocol, field: "dport" } }, right);
const accept = { accept: null };

/** Which of the two a chain stops that has these rules. */
function stopped(policy: string, ...rules: readonly (readonly object[])[]): readonly string[] {
  const ruleset = {
    nftables: [
      { metainfo: {} },
      { chain: { ...place, name: "in", type: "filter", hook: "input", policy } },
      { chain: { ...place, name: "more" } },
      { set: { ...place, name: "open", elem: [22, { range: [7_440, 7_450] }] } },
      ...rules.map((expr) => ({ rule: { ...place, chain: "in", expr } })),
      { rule: { ...place, chain: "more", expr: [{ counter: {} }, { drop: null }] } },
    ],
  };
  return [tunnel, agents]
    .filter((arrival) => chainsThatStop(ruleset, arrival, "muster").length > 0)
    .map(({ protocol }) => protocol);
}

const answers = [match({ ct: { key: "state" } }, ["established", "related"], "in"), accept];
const loopback = [match({ meta: { key: "iifname" } }, "lo"), accept];

test("what a firewall does not name is let in or not by its policy, or a last rule", () => {
  expect(stopped("accept", answers, loopback)).toEqual([]);
  expect(stopped("drop", answers, loopback)).toEqual(["udp", "tcp"]);
  expect(stopped("accept", answers, [{ counter: {} }, { reject: { type: "icmpx" } }])).toEqual([
    "udp",
    "tcp",
  ]);
  expect(stopped("accept", [{ jump: { target: "more" } }])).toEqual(["udp", "tcp"]);
});

test("a port is let in by its number, in a range, a set or a map", () => {
  expect(stopped("drop", [port("udp", 7_441), accept])).toEqual(["tcp"]);
  expect(stopped("drop", [port("tcp", { set: [22, { range: [7_000, 8_000] }] }), accept])).toEqual(["udp"]);
  expect(stopped("drop", [port("th", "@open"), accept])).toEqual([]);
  const led = { vmap: { key: port("udp", 0).match.left, data: { set: [[7_441, accept]] } } };
  expect(stopped("drop", [led])).toEqual(["tcp"]);
  expect(stopped("accept", [port("udp", 7_441), { drop: null }])).toEqual(["udp"]);
});

test("what hangs on other conditions lets in, and does not keep out", () => {
  const sender = match({ payload: { protocol: "ip", field: "saddr" } }, "10.0.0.1");
  expect(stopped("drop", [sender, accept])).toEqual([]);
  expect(stopped("accept", [sender, { drop: null }])).toEqual([]);
  expect(stopped("drop", [match({ meta: { key: "l4proto" } }, "tcp"), sender, accept])).toEqual(["udp"]);
});

test("iptables' word for answers is not taken for one that lets others in", () => {
  const state = { xt: { type: "match", name: "conntrack" } };
  expect(stopped("drop", [state, accept])).toEqual(["udp", "tcp"]);
  expect(stopped("drop", [port("tcp", 7_440), state, accept])).toEqual(["udp"]);
  // As ufw has it: some packets leave the chain before its last rule, nobody knows which.
  const local = { xt: { type: "match", name: "addrtype" } };
  expect(stopped("accept", [local, { return: null }], [{ drop: null }])).toEqual([]);
});

test("tables of ours are no firewall", () => {
  const chain = { ...place, table: "muster-1", name: "in", type: "filter", hook: "input", policy: "drop" };
  expect(chainsThatStop({ nftables: [{ chain }] }, tunnel, "muster")).toEqual([]);
  expect(chainsThatStop({ nftables: [{ chain }] }, tunnel, "other")).toEqual(["inet muster-1 in"]);
  expect(chainsThatStop(undefined, tunnel, "muster")).toEqual([]);
});
