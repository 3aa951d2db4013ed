/**
 * Seeded simulation of a fleet with one cohort. The log commits in order or drops entries, leaders change,
 * messages are lost, duplicated and delayed, and nodes lose power and return with their promise tables.
 */
import { describe, expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { createRng } from "../rng.ts";
import { seeds } from "../../../test/rounds.ts";
import { World } from "./testing/simulated-fleet.ts";
import { badVersion, specOf } from "./testing/simulated-node.ts";

function expectAllRunning(world: World, replicas: number, image: string, seed: number): void {
  const slots = Array.from(world.running().values(), (kept) =>
    kept.map(({ phase, terms }) => `${phase} ${mainContainer(terms.template).image}`),
  );
  const wanted = Array.from({ length: replicas }, () => [`running ${image}`]);
  expect({ seed, slots }).toEqual({ seed, slots: wanted });
}

/**
 * Runs 30 seconds of faults and spec changes, then heals everything except perhaps one node. With a published
 * port each node runs at most one replica, so some replicas may not fit.
 */
function runWithFaults(seed: number, hasPort = false) {
  const rng = createRng(seed * 7919);
  const nodeCount = 3 + rng.int(4);
  let replicas = 1 + rng.int(6);
  let version = 1;
  const world = new World(seed, nodeCount, specOf(replicas, version, hasPort));
  for (let round = 0; round < 12; round++) {
    const node = defined(world.nodes[rng.int(nodeCount)], "a node");
    const random = rng.int(9);
    if (random <= 1) {
      const live = world.nodes.filter((other) => other.isUp && world.voters.includes(other.id));
      // Keep a quorum, because recovery after quorum loss is outside this state machine.
      if (!world.voters.includes(node.id) || live.length > (world.voters.length + 1) / 2)
        world.powerOff(node);
    } else if (random === 2) world.powerOn(node);
    else if (random === 3) world.elect();
    else if (random === 6) world.misjudge(node);
    else if (random === 7) world.restartAgent(node);
    else if (random === 8) world.drain(node, !node.isLeaving);
    else {
      if (random === 4) version += 1;
      replicas = 1 + rng.int(6);
      const spec = specOf(replicas, version, hasPort);
      world.request(`r${round}`, {
        kind: "declare",
        spec,
        templateHash: mainContainer(spec.template).image,
        createOnly: false,
      });
      // Wait for this response before the next spec change, so that the latest spec is well defined.
      for (let wait = 0; world.replies.get(`r${round}`) !== true; wait++) {
        world.run(world.now + 250);
        if (wait % 20 === 19) world.elect();
        if (wait === 20) world.nodes.forEach((other) => world.powerOn(other));
        if (wait > 400) throw new Error(`seed ${seed}: request r${round} is never answered`);
      }
    }
    world.run(world.now + rng.int(2500));
  }
  world.hasFaults = false;
  for (const node of world.nodes) world.drain(node, false);
  const gone = rng.int(3) === 0 ? rng.int(nodeCount) : -1;
  world.nodes.forEach((node, index) => {
    if (index !== gone || nodeCount < 4 || hasPort) world.powerOn(node);
  });
  // If a node is permanently lost while an update has emptied its slot, the update correctly stalls. With a
  // port, the update therefore finishes on all nodes first.
  world.run(world.now + (hasPort ? 60_000 : 200));
  // Wait until nodes that were about to leave are voters again, so that losing one is safe.
  for (let wait = 0; world.voters.length < 3; wait++) {
    if (wait > 60) throw new Error(`seed ${seed}: still ${world.voters.length} voters`);
    world.run(world.now + 1_000);
  }
  if (gone >= 0 && nodeCount >= 4) world.powerOff(defined(world.nodes[gone], "a node"));
  world.run(world.now + 90_000);
  return { world, replicas, image: `web:${version}` };
}

const all = seeds(10, 400);

describe("a cohort under faults", () => {
  test("every desired replica eventually runs exactly once, and the cohort then stays quiet", () => {
    for (const seed of all) {
      const { world, replicas, image } = runWithFaults(seed);
      expectAllRunning(world, replicas, image, seed);
      const { effects } = world;
      world.run(world.now + 120_000);
      expect({ seed, effects: world.effects }).toEqual({ seed, effects });
      for (const node of world.nodes)
        if (node.isUp)
          expect({ seed, deadline: node.machine?.deadline() }).toEqual({ seed, deadline: undefined });
    }
  });

  test("with fewer nodes than replicas, every node runs the desired template and the shortage is reported", () => {
    for (const seed of all) {
      const { world, replicas, image } = runWithFaults(seed, true);
      const places = world.nodes.filter((node) => node.isUp).length;
      const running = [...world.running().values()];
      const wanted = `running ${image}`;
      const found = running.map((kept) =>
        kept.map(({ phase, terms }) => `${phase} ${mainContainer(terms.template).image}`).join(),
      );
      expect({ seed, found }).toEqual({
        seed,
        found: Array.from({ length: Math.min(places, replicas) }, () => wanted),
      });
      const reasons = world.leader?.machine?.state?.unplaced.reasons.length;
      expect({ seed, isSaid: reasons !== 0 }).toEqual({ seed, isSaid: places < replicas });
      // Scheduling is retried without new log entries.
      const entries = world.log.length;
      world.run(world.now + 120_000);
      expect({ seed, entries: world.log.length }).toEqual({ seed, entries });
    }
  });

  test("the same seed gives the same trace", () => {
    expect(runWithFaults(17).world.trace).toEqual(runWithFaults(17).world.trace);
  });
});

/** Updates a running deployment to a version that never runs, then injects faults while keeping a quorum. */
function runBadUpdate(seed: number) {
  const rng = createRng(seed * 104_729);
  const nodeCount = 4 + rng.int(3);
  const replicas = 1 + rng.int(6);
  const world = new World(seed, nodeCount, specOf(replicas, 1));
  world.hasFaults = false;
  world.run(20_000);
  world.hasFaults = true;
  const spec = specOf(replicas, badVersion);
  const templateHash = mainContainer(spec.template).image;
  world.request("bad", { kind: "declare", spec, templateHash, createOnly: false });
  for (let round = 0; round < 8; round++) {
    const node = defined(world.nodes[rng.int(nodeCount)], "a node");
    const random = rng.int(5);
    if (random === 0 && world.nodes.every(({ isUp }) => isUp)) world.powerOff(node);
    else if (random === 1) for (const other of world.nodes) world.powerOn(other);
    else if (random === 2) world.elect();
    else if (random === 3) world.restartAgent(node);
    else if (random === 4) world.drain(node, !node.isLeaving);
    world.run(world.now + rng.int(4000));
  }
  world.hasFaults = false;
  for (const node of world.nodes) {
    world.drain(node, false);
    world.powerOn(node);
  }
  world.run(world.now + 120_000);
  return { world, replicas };
}

test("a failing version is rolled back despite leader changes and node failures", () => {
  for (const seed of all) {
    const { world, replicas } = runBadUpdate(seed);
    expectAllRunning(world, replicas, "web:1", seed);
    const { effects } = world;
    world.run(world.now + 120_000);
    expect({ seed, effects: world.effects }).toEqual({ seed, effects });
  }
});

describe("a cohort without faults", () => {
  function calm(nodeCount: number, replicas: number): World {
    const world = new World(5, nodeCount, specOf(replicas, 1));
    world.hasFaults = false;
    world.run(3000);
    return world;
  }

  test("a dead node's replicas run elsewhere half a second after it is declared dead", () => {
    const world = calm(3, 3);
    expectAllRunning(world, 3, "web:1", 5);
    const victim = defined(
      world.nodes.find((node) => node !== world.leader),
      "a node",
    );
    world.powerOff(victim);
    world.run(world.now + 1500);
    expectAllRunning(world, 3, "web:1", 5);
  });

  test("neither a drain nor an update reduces the number of running replicas", () => {
    const world = calm(4, 6);
    const least = (ms: number): number => {
      const until = world.now + ms;
      let fewest = Infinity;
      while (world.now < until) {
        world.run(world.now + 10);
        const phases = [...world.running().values()].flat().map(({ phase }) => phase);
        fewest = Math.min(fewest, phases.filter((phase) => phase === "running").length);
      }
      return fewest;
    };
    const drained = world.nodes.filter((node) => node !== world.leader).slice(0, 2);
    for (const node of drained) world.drain(node, true);
    expect(least(5_000)).toBe(6);
    const held = drained
      .flatMap(({ promiseTable }) => [...promiseTable.values()])
      .filter(({ phase }) => phase !== "stopped");
    expect(held).toEqual([]);
    expectAllRunning(world, 6, "web:1", 5);
    const spec = specOf(6, 2);
    world.request("next", { kind: "declare", spec, templateHash: "web:2", createOnly: false });
    expect(least(60_000)).toBe(6);
    expectAllRunning(world, 6, "web:2", 5);
  });

  test("delete leaves nothing and retires every member", () => {
    const world = calm(3, 4);
    world.request("gone", { kind: "delete" });
    world.run(world.now + 2000);
    expect(world.running().size).toBe(0);
    world.run(world.now + 61_000);
    expect(world.retired).toBe(3);
  });

  test("the number of voters follows the fleet: one of two, then three", () => {
    const world = calm(2, 1);
    expect(world.voters.length).toBe(1);
    expect(world.learners.length).toBe(1);
    expect(calm(3, 1).voters.length).toBe(3);
    expect(calm(6, 6).voters.length).toBe(5);
    expect(calm(6, 2).voters.length).toBe(3);
  });
});
