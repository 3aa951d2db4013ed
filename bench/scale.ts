/**
 * Measures how a node's work depends on the size of a fleet with partial views. Every node runs the real
 * membership and routing cores in virtual time. Exits with 1 if a figure misses its target.
 *
 * `bun bench/scale.ts [--nodes 100,1000,10000,100000]`
 */
import { parseArgs } from "node:util";
import {
  CoreFleet,
  overheadBytes,
  trafficKinds,
  type CoreNode,
  type LookedUp,
} from "../sim/large-fleets/core-fleet.ts";
import { shuffled } from "../src/core/rng.ts";
import { assert } from "../src/model/assert.ts";

const viewSize = 48;
const warmUpMs = 700;
const lookups = 2_000;
const subscribersEach = 20;

const { values } = parseArgs({ options: { nodes: { type: "string", default: "100,1000,10000,100000" } } });
const sizes = values.nodes.split(",").map(Number);
if (!sizes.every((size) => Number.isInteger(size) && size >= 100 && size <= 1e6))
  throw new Error("--nodes takes whole numbers from 100 to 1000000, separated by commas");

const sum = (all: readonly number[]): number => all.reduce((a, b) => a + b, 0);
const quantile = (all: readonly number[], share: number): number =>
  all.toSorted((a, b) => a - b)[Math.ceil(share * all.length) - 1] ?? NaN;

/** Returns the traffic that a node sends in a second. The window holds one census, which counts for a minute. */
function trafficOf(fleet: CoreFleet, seconds: number) {
  fleet.traffic = new Map();
  fleet.run(1_000 * seconds);
  const rates = trafficKinds.map((kind) => {
    const { messages = 0, bytes = 0 } = fleet.traffic?.get(kind) ?? {};
    assert(messages > 0, `the window holds traffic for ${kind}`);
    const divisor = fleet.nodes.length * (kind === "queries" ? 60 : seconds);
    return {
      kind: kind === "queries" ? "census" : kind,
      messages: messages / divisor,
      bytes: bytes / divisor,
    };
  });
  fleet.traffic = undefined;
  const censuses = fleet.nodes
    .flatMap(({ routing }) => routing.census.last ?? [])
    .filter(({ round }) => round > 100);
  assert(
    censuses.length === 1 && censuses[0]?.counts.alive === fleet.nodes.length,
    "one census counted every node",
  );
  return rates;
}

function hopsOf(fleet: CoreFleet): number[] {
  const results: LookedUp[] = [];
  for (let index = 0; index < lookups; index++) {
    const key = fleet.node().id;
    fleet.lookUp(fleet.node(), { key, count: 5, goal: "nearest" }, (result) => {
      assert(result.found?.members?.[0]?.id === key, "a lookup ends at the nearest node");
      results.push(result);
    });
  }
  assert(
    fleet.until(() => results.length === lookups, 5_000, 10),
    "every lookup ends",
  );
  return results.map(({ hops }) => hops);
}

/** Cuts the power of some nodes, and returns for each the seconds until all its subscribers know. */
function deathsOf(fleet: CoreFleet, count: number): number[] {
  const { live } = fleet;
  const pool = shuffled(live, fleet.rng);
  const unaware = new Map<string, Set<CoreNode>>();
  const victims = pool.splice(0, count);
  for (const { id } of victims) {
    const subscribers = new Set<CoreNode>();
    for (let node = pool.pop(); node !== undefined && subscribers.size < subscribersEach; node = pool.pop())
      if (node.membership.member(id) === undefined) subscribers.add(node);
    for (const node of subscribers) fleet.feedMembership(node, { kind: "subscribe", ids: [id] });
    unaware.set(id, subscribers);
  }
  fleet.run(warmUpMs);
  const [cutAt, seconds] = [fleet.clock.now(), new Array<number>()];
  for (const victim of victims) victim.isUp = false;
  fleet.onEvent = (node, event) => {
    const waiting = event.kind === "member-dead" ? unaware.get(event.member.id) : undefined;
    if (waiting?.delete(node) === true && waiting.size === 0)
      seconds.push((fleet.clock.now() - cutAt) / 1_000);
  };
  assert(
    fleet.until(() => seconds.length === count, 30_000),
    "every subscriber learns of the death",
  );
  return seconds;
}

function measure(size: number) {
  const before = process.cpuUsage();
  const fleet = new CoreFleet(size, viewSize);
  fleet.preload();
  for (const [index, node] of fleet.nodes.entries())
    fleet.presubscribe(node, fleet.node(index + Math.floor(size / 3)));
  fleet.run(warmUpMs);
  const seconds = size <= 1_000 ? 30 : 3;
  const rates = trafficOf(fleet, seconds);
  const views = fleet.nodes.map(
    ({ membership, routing }) =>
      new Set([...membership.members(), ...routing.table.entries()].map(({ id }) => id)).size - 1,
  );
  const hops = hopsOf(fleet);
  const deaths: number[] = [];
  while (deaths.length < Math.min(40, size / 10))
    deaths.push(...deathsOf(fleet, Math.min(40, Math.floor(size / 100))));
  const { user, system } = process.cpuUsage(before);
  const row = {
    bytes: sum(rates.map(({ bytes }) => bytes)),
    view: quantile(views, 1),
    hops: quantile(hops, 0.99),
    death: quantile(deaths, 0.5),
  };
  console.log(`
${size} nodes (${((user + system) / 1e6).toFixed(0)} CPU s, ${(process.memoryUsage.rss() / 1e9).toFixed(1)} GB)
  sent by a node, over ${seconds} s: ${row.bytes.toFixed(0)} bytes/s in ${sum(rates.map(({ messages }) => messages)).toFixed(1)} messages/s
    ${rates.map(({ kind, bytes }) => `${kind} ${bytes.toFixed(0)}`).join(", ")}
  view (leaf set, routing entries, subscriptions): median ${quantile(views, 0.5)}, largest ${row.view}
  hops of ${lookups} lookups: median ${quantile(hops, 0.5)}, 99th percentile ${row.hops}, most ${quantile(hops, 1)}
  power off until all ${subscribersEach} subscribers know: median ${row.death.toFixed(1)} s, worst of ${deaths.length} ${quantile(deaths, 1).toFixed(1)} s`);
  return row;
}

console.log(`Simulated: the membership and routing cores of every node, view size ${viewSize}, delays of 0.2 to 0.8 ms, no loss.
Given at the start, not learned: leaf sets, round-trip times, routing tables, the previous census, and the record of
the one member that each node subscribes to. Bytes are encoded sizes plus ${overheadBytes} for each message; TLS handshakes are not counted.`);
const rows = sizes.map(measure);

console.log(
  "\nComputed, not measured: view = 48 + 32 × ⌈log₁₆(n / 48)⌉ without subscriptions, hops = ⌈log₁₆ n⌉",
);
for (const exponent of [5, 6, 9, 12]) {
  const digits = (n: number): number => Math.ceil(Math.log2(n) / 4);
  console.log(
    `  10^${exponent} nodes: view ${viewSize + 32 * digits(10 ** exponent / viewSize)}, ${digits(10 ** exponent)} hops`,
  );
}

const bytes = rows.map((row) => row.bytes);
const targets = [
  ["difference in traffic between these sizes, %", 100 * (Math.max(...bytes) / Math.min(...bytes) - 1), 20],
  ["largest view", Math.max(...rows.map(({ view }) => view)), 150],
  ["hops, 99th percentile", Math.max(...rows.map(({ hops }) => hops)), 5],
  ["seconds until subscribers know, median", Math.max(...rows.map(({ death }) => death)), 2],
] as const;
console.log();
for (const [name, value, limit] of targets) {
  console.log(
    `${value <= limit ? "met" : "MISSED"}: ${name}: ${Number(value.toFixed(1))} (at most ${limit})`,
  );
  if (value > limit) process.exitCode = 1;
}
