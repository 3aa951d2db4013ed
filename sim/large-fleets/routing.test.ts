/** The routing core together with the membership core, under faults. */
import { describe, expect, test } from "bun:test";
import { nextVersion, nextVersions } from "../../src/core/cohort/testing/next-version.ts";
import { shuffled } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { CoreFleet, usualMeta, type CoreNode, type LookedUp } from "./core-fleet.ts";

const idsOf = (all: readonly { readonly id: string }[]): string[] => all.map(({ id }) => id);

function preloaded(count: number, viewSize: number, seed: number): CoreFleet {
  const fleet = new CoreFleet(count, viewSize, seed);
  fleet.preload();
  fleet.run(500);
  return fleet;
}

/** Looks up each live node from a random live node. */
function locateAll(fleet: CoreFleet): LookedUp[] {
  const [{ live }, results] = [fleet, new Array<LookedUp>()];
  for (const [index, node] of shuffled(live, fleet.rng).entries())
    fleet.lookUp(node, { key: live[index]?.id ?? "", count: 1, goal: "member" }, (one) => results.push(one));
  expect(fleet.until(() => results.length === live.length, 20_000)).toBe(true);
  return results;
}

/** Sends a node a census of 2,000 members. */
function announceLargeFleet(fleet: CoreFleet, node: CoreNode): void {
  const census = defined(node.routing.census.last, "a census");
  const task = { kind: "census", last: { ...census, counts: { ...census.counts, alive: 2_000 } } } as const;
  const range = { first: node.id, last: node.id };
  fleet.feedRouting(node, { kind: "query", ticket: -1, task, range, limit: 0, timeoutMs: 0 });
}

const notFound = (results: readonly LookedUp[]) =>
  results.filter(({ found }) => found?.members?.length !== 1);

function expectWhole(fleet: CoreFleet, isComplete = true): void {
  expect(notFound(locateAll(fleet))).toEqual([]);
  const live = idsOf(fleet.live);
  const { rows, missed } = fleet.list(fleet.live[0] ?? fleet.node());
  expect({ ids: idsOf(rows).filter((id) => live.includes(id)), isComplete: missed === 0 }).toEqual({
    ids: live,
    isComplete,
  });
}

describe.each(seeds(1, 10))("seed %d", (seed) => {
  test("nodes that all join through one node form a ring and count it, although datagrams are lost", () => {
    const fleet = new CoreFleet(isLong ? 200 : 50, 10, seed);
    fleet.loss = 0.05;
    for (const node of fleet.nodes) fleet.join(node, fleet.node(0));
    const isCounted = ({ routing }: CoreNode) => routing.census.last?.counts.alive === fleet.nodes.length;
    expect(fleet.until(() => fleet.nodes.every(isCounted), 15_000)).toBe(true);
    expectWhole(fleet);
  });

  test("lookups and queries pass nodes that have just died, and dead entries are replaced", () => {
    const fleet = preloaded(isLong ? 200 : 60, 10, seed);
    const dead = shuffled(fleet.nodes, fleet.rng).slice(0, fleet.nodes.length / 5);
    for (const node of dead) node.isUp = false;
    const results = locateAll(fleet);
    expect(notFound(results)).toEqual([]);
    expect(results.filter(({ ms }) => ms < 400).length).toBeGreaterThan(0.9 * results.length);
    expect(idsOf(fleet.list(fleet.live[0] ?? fleet.node()).rows)).toEqual(idsOf(fleet.nodes));
    const isRepaired = ({ routing: { table } }: CoreNode) =>
      table.entries().length > 2 && table.entries().every(({ id }) => !idsOf(dead).includes(id));
    expect(fleet.until(() => fleet.live.every(isRepaired), 60_000, 1_000)).toBe(true);
  });

  test("no live member is reported absent while a gap wider than the leaf set closes", () => {
    const fleet = preloaded(60, 10, seed);
    for (const node of fleet.nodes.slice(20, 32)) node.isUp = false;
    const results: LookedUp[] = [];
    for (let ms = 0; ms < 8_000; ms += 100) {
      for (const [from, to] of [
        [19, 32],
        [32, 19],
        [5, 33],
      ])
        fleet.lookUp(fleet.node(from), { key: fleet.node(to).id, count: 1, goal: "member" }, (one) =>
          results.push(one),
        );
      fleet.run(100);
    }
    expect(results.filter(({ found }) => found?.members?.length === 0)).toEqual([]);
    // No live node knows the two members in the middle of the gap.
    expectWhole(fleet, false);
  });

  test("two rings merge once a routing entry connects them", () => {
    const fleet = new CoreFleet(40, 10, seed);
    for (const [index, node] of fleet.nodes.entries()) fleet.join(node, fleet.node(index % 2));
    fleet.run(2_000);
    expect(fleet.list(fleet.node(0)).rows).toHaveLength(20);
    // A node whose leaf set spans most of the ring has no routing entries.
    const node = fleet.nodes.find(({ routing }, index) => index % 2 === 0 && routing.table.slots.size > 0);
    const { table } = defined(node, "a node of the first ring with routing entries").routing;
    for (const target of table.slots.keys()) table.fill(target, [fleet.node(21).contact]);
    fleet.run(10_000);
    expectWhole(fleet);
  });

  test("the halves of a healed partition form one ring again", () => {
    const fleet = preloaded(40, 10, seed);
    for (const node of fleet.nodes) node.side = fleet.rng.int(2);
    fleet.run(20_000);
    for (const node of fleet.nodes) node.side = 0;
    fleet.run(8_000);
    expectWhole(fleet);
  });

  test("the small side of a lasting partition does not claim a complete list", () => {
    const fleet = preloaded(50, 10, seed);
    for (const index of [0, 3, 7, 10]) fleet.node(index).side = 1;
    fleet.run(30_000);
    expect(fleet.list(fleet.node(3)).missed).toBeGreaterThan(0.3);
    expect(fleet.list(fleet.node(4))).toMatchObject({ rows: { length: 50 }, missed: 0 });
    for (const node of fleet.nodes) node.side = 0;
    fleet.run(8_000);
    expectWhole(fleet);
  });

  test("a cut-off rack stays isolated after its own census and a restart, until the cut heals", () => {
    const fleet = preloaded(150, 48, seed);
    const isIsolated = ({ routing }: CoreNode) => routing.isolation.isIsolated;
    const rack = [10, 11, 12].map((index) => fleet.node(index));
    // To save time, the rack is told that the fleet is large, and the other nodes are paused during the cut.
    for (const node of rack) announceLargeFleet(fleet, node);
    const rest = fleet.nodes.filter((node) => !rack.includes(node));
    for (const node of rest) node.isUp = false;
    expect(fleet.until(() => rack.every(isIsolated), 5_000)).toBe(true);
    expect(fleet.until(() => !rack.every(isIsolated), 200_000)).toBe(false);
    expect(fleet.node(10).routing.census.last).toMatchObject({ counts: { alive: 3 }, coverage: 0 });
    rack[0] = fleet.restart(fleet.node(10), fleet.node(11));
    expect(fleet.until(() => !rack.every(isIsolated), 70_000)).toBe(false);
    for (const node of rest) node.isUp = true;
    expect(fleet.until(() => !rack.some(isIsolated), 8_000)).toBe(true);
  });
});

test("a restarted node that has not found its fleet fails a lookup instead of reporting absence", () => {
  const fleet = preloaded(20, 10, 1);
  fleet.node(0).side = 1;
  const node = fleet.restart(fleet.node(0), fleet.node(1));
  const results: LookedUp[] = [];
  fleet.lookUp(node, { key: fleet.node(10).id, count: 1, goal: "member" }, (one) => results.push(one));
  expect(fleet.list(node).missed).toBeCloseTo(1);
  expect(results).toMatchObject([{ found: undefined }]);
});

test("a node renews its landmarks after most of a large fleet is lost, so later losses do not add up", () => {
  const fleet = preloaded(150, 48, 1);
  const { isolation } = fleet.node(0).routing;
  announceLargeFleet(fleet, fleet.node(0));
  const before = isolation.landmarks;
  const lost = idsOf(before.filter((_, index) => index % 4 > 0));
  for (const node of fleet.nodes) node.isUp = !lost.includes(node.id);
  isolation.check();
  fleet.feedRouting(fleet.node(0), { kind: "timeout" });
  expect(fleet.until(() => isolation.landmarks !== before, 1_000)).toBe(true);
});

test("a version is in use after two complete censuses, and a restart does not lower it", () => {
  const fleet = new CoreFleet(14, 10);
  const upgrade = (node: CoreNode) =>
    fleet.feedMembership(node, {
      kind: "update-meta",
      meta: { ...usualMeta, protocolVersions: nextVersions },
    });
  const { census } = fleet.node(0).routing;
  for (const node of fleet.nodes) fleet.join(node, fleet.node(0));
  for (const node of fleet.nodes.slice(0, -1)) upgrade(node);
  expect(
    fleet.until(() => census.behind(nextVersion).join() === fleet.node(-1).membership.self.name, 20_000),
  ).toBe(true);
  upgrade(fleet.node(-1));
  const isSeenOnce = () =>
    fleet.nodes.some(({ routing }) => routing.census.last?.versions.oldest === nextVersion);
  expect(fleet.until(isSeenOnce, 20_000)).toBe(true);
  expect(fleet.nodes.filter(({ routing }) => routing.census.behind(nextVersion).length === 0)).toEqual([]);
  expect(fleet.until(() => census.behind(nextVersion).length === 0, 20_000)).toBe(true);
  const restarted = fleet.restart(fleet.node(0), fleet.node(7)).routing.census;
  expect([restarted.behind(nextVersion), restarted.last]).toEqual([[], undefined]);
  expect(fleet.until(() => restarted.last?.counts.alive === 14, 500)).toBe(true);
  expect(fleet.until(() => restarted.last?.versions.oldest === nextVersion - 1, 60_000)).toBe(true);
  expect(restarted.behind(nextVersion)).toEqual([]);
});

test.if(isLong)(
  "a census of over 1,000 nodes lets a cut-off rack, and no other node, detect isolation",
  () => {
    const fleet = preloaded(1_100, 48, 1);
    fleet.run(4_000);
    const rack = shuffled(fleet.nodes, fleet.rng).slice(0, 20);
    for (const node of rack) node.side = 1;
    // An idle node pings one routing entry every 3 s, and the first of them may be in its own rack.
    for (const ms of [8_000, 70_000]) {
      fleet.run(ms);
      expect(idsOf(fleet.nodes.filter(({ routing }) => routing.isolation.isIsolated))).toEqual(
        idsOf(rack).toSorted(),
      );
    }
  },
);
