/**
 * Checks the invariants of docs/internals/protocols/endpoints.md under lost and reordered messages,
 * partitions, restarts, leader changes, and deployments that are deleted and created again.
 */
import { describe, expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import { seeds } from "../../../test/rounds.ts";
import { endpointsDefaults } from "./options.ts";
import { keyOf, listingOf, SimulatedFleet, type Cohort, type Node } from "./testing/simulated-fleet.ts";

const all = seeds(8, 200);

/** The lease, plus the time a deposed leader needs to notice, plus some message latency. */
const boundMs = endpointsDefaults.leaseMs + 2_000;

/** Checks N2: no node reports a listing as fresh if it contains a replica that was removed long ago. */
function checkFreshness(fleet: SimulatedFleet): void {
  for (const node of fleet.nodes)
    for (const { deployment, gone } of node.isUp ? fleet.cohorts : []) {
      const now = node.machine.current(deployment);
      for (const replica of now?.isFresh === true ? (now.endpoints?.replicas ?? []) : []) {
        const goneForMs = fleet.now - (gone.get(keyOf(replica)) ?? fleet.now);
        if (goneForMs > boundMs)
          throw new Error(`${node.id.slice(0, 4)} has had ${keyOf(replica)} for ${goneForMs} ms`);
      }
    }
}

function expectTruth(node: Node, cohort: Cohort): void {
  const now = node.machine.current(cohort.deployment);
  const concerns = node.wanted.has(cohort.deployment) || (cohort.isPublic && !cohort.isOver);
  if (!concerns) return expect(now).toBeUndefined();
  const truth = cohort.isOver ? undefined : listingOf(cohort).endpoints;
  expect(now?.isFresh).toBe(true);
  expect(now?.endpoints?.replicas).toEqual(truth?.replicas);
  expect(now?.endpoints?.ports).toEqual(truth?.ports);
  expect(node.routes.get(cohort.deployment) ?? []).toEqual(truth?.replicas ?? []);
}

function disturb(fleet: SimulatedFleet): void {
  const node = fleet.any(fleet.nodes);
  const cohort = fleet.any(fleet.cohorts);
  const { deployment } = cohort;
  const what = fleet.rng.int(40);
  if (what === 0 && node.isUp) {
    fleet.stop(node);
    fleet.announce();
    fleet.after(fleet.rng.int(6_000), () => fleet.restart(node));
  } else if (what === 1 && node.isUp) {
    // The restart is too fast for other nodes to notice.
    fleet.stop(node);
    fleet.restart(node);
  } else if (what === 2 && !node.isCut) {
    node.isCut = true;
    for (const one of fleet.cohorts) if (one.leader === node) fleet.elect(one);
    fleet.announce();
    fleet.after(fleet.rng.int(8_000), () => {
      node.isCut = false;
      fleet.announce();
    });
  } else if (what === 3) fleet.elect(cohort);
  else if (what === 4) fleet.renew(cohort);
  else if (what < 8 && node.isUp) {
    if (node.wanted.delete(deployment)) fleet.feed(node, { kind: "unfollow", deployment });
    else {
      node.wanted.add(deployment);
      fleet.feed(node, { kind: "follow", deployment });
    }
  } else fleet.change(cohort);
}

describe("endpoint distribution in a simulated fleet", () => {
  test.each(all)(
    "seed %d: all nodes converge, and a removed replica does not stay in a fresh listing for long",
    (seed) => {
      const fleet = new SimulatedFleet(seed, 3 + (seed % 5), 6);
      fleet.run(1_000);
      fleet.lossShare = (seed % 4) * 0.1;
      fleet.reorders = seed % 3 === 0;
      fleet.suspicion = 0.05;
      for (let step = 0; step < 1_500; step++) {
        disturb(fleet);
        fleet.run(fleet.rng.int(100));
        checkFreshness(fleet);
      }
      fleet.lossShare = 0;
      fleet.suspicion = 0;
      fleet.run(10_000);
      fleet.announce();
      fleet.run(50_000);
      for (const cohort of fleet.cohorts) for (const node of fleet.nodes) expectTruth(node, cohort);
    },
  );

  test.each(all)(
    "seed %d: after a change has settled, no node routes to a replica that it removed",
    (seed) => {
      const fleet = new SimulatedFleet(seed, 3 + (seed % 5), 4);
      for (const node of fleet.nodes) {
        node.wanted.add(fleet.any(fleet.cohorts).deployment);
        for (const deployment of node.wanted) fleet.feed(node, { kind: "follow", deployment });
      }
      fleet.run(2_000);
      for (let step = 0; step < 100; step++) {
        const cohort = fleet.any(fleet.cohorts);
        if (fleet.rng.int(10) === 0) fleet.elect(cohort);
        fleet.run(fleet.rng.int(1_200));
        fleet.change(cohort);
        const before = fleet.now;
        const wait = fleet.settle(cohort, 2_000);
        while (cohort.leader !== undefined && !fleet.settled.has(wait)) fleet.run(1);
        expect(fleet.settled.get(wait) ?? []).toEqual([]);
        if (cohort.leader === undefined) continue;
        // A new leader waits for its predecessor's subscribers.
        expect(fleet.now - before).toBeLessThan(endpointsDefaults.succeedMs + 50);
        for (const { routes } of fleet.nodes)
          for (const replica of routes.get(cohort.deployment) ?? [])
            expect(cohort.gone.has(keyOf(replica))).toBe(false);
      }
    },
  );

  test("a change costs the same with 1,000 deployments as with 10, and an idle fleet sends few messages", () => {
    const costs = [10, 1_000].map((count) => {
      const fleet = new SimulatedFleet(1, 5, count);
      fleet.changesPorts = false;
      fleet.run(5_000);
      fleet.messages = 0;
      fleet.run(60_000);
      const idle = fleet.messages;
      const cohort = fleet.any(fleet.cohorts.filter(({ isPublic }) => isPublic));
      fleet.messages = 0;
      fleet.change(cohort);
      fleet.run(500);
      return { idle, change: fleet.messages };
    });
    // A change costs one update and one ack per peer. An idle node sends six heartbeats a minute to each
    // peer.
    expect(costs.map(({ change }) => change)).toEqual([8, 8]);
    for (const { idle } of costs) expect(idle).toBeLessThanOrEqual(6 * 5 * 4);
  });

  test("a node that finds no leader backs off", () => {
    const fleet = new SimulatedFleet(1, 5, 4);
    for (const node of fleet.nodes)
      for (const { deployment } of fleet.cohorts) fleet.feed(node, { kind: "follow", deployment });
    fleet.run(5_000);
    fleet.elects = false;
    // The remaining voters keep naming the stopped node as the leader.
    fleet.stop(defined(fleet.any(fleet.cohorts).leader, "a steward"));
    fleet.announce();
    fleet.run(30_000);
    fleet.messages = 0;
    fleet.run(60_000);
    expect(fleet.cohorts.some(({ leader }) => leader === undefined)).toBe(true);
    expect(fleet.messages / 60).toBeLessThan(10);
  });
});
