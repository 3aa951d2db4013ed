import { describe, expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import { rounds } from "../../../test/rounds.ts";
import { lan, SimulatedFleet, type NetworkFaults, type SimulatedNode } from "./testing/simulated-fleet.ts";

const lossy: NetworkFaults = { lossShare: 0.1, duplicationShare: 0.05, delayMinMs: 0.2, delayMaxMs: 15 };

function settled(seed: number, count: number, faults: NetworkFaults = lan, isTraced = false): SimulatedFleet {
  const fleet = new SimulatedFleet(seed, { count, faults, isTraced });
  fleet.startAll();
  const elapsed = fleet.runUntil(() => fleet.hasConverged(), 20_000);
  expect({ seed, converged: elapsed !== undefined }).toEqual({ seed, converged: true });
  fleet.run(1_000 + fleet.rng.next() * 1_000);
  return fleet;
}

/** Returns the milliseconds until every running node considers `victim` dead. */
function untilDead(fleet: SimulatedFleet, victim: SimulatedNode, withinMs = 60_000): number | undefined {
  return fleet.runUntil(
    () =>
      fleet.nodes.every(
        (node) => node === victim || node.state !== "running" || fleet.statusAt(node, victim) === "dead",
      ),
    withinMs,
  );
}

function spread(times: readonly number[]): { median: number; worst: number } {
  const sorted = times.toSorted((a, b) => a - b);
  return {
    median: defined(sorted[Math.floor(sorted.length / 2)], "a time"),
    worst: defined(sorted.at(-1), "a time"),
  };
}

describe("detection", () => {
  test("all nodes of three detect a power loss in about 1 s at the median and 1.4 s at worst", () => {
    const times: number[] = [];
    for (let seed = 1; seed <= 300; seed++) {
      const fleet = settled(seed, 3);
      const victim = fleet.node(fleet.rng.int(3));
      fleet.powerOff(victim);
      times.push(defined(untilDead(fleet, victim), "a death"));
      expect(fleet.deaths().every(({ id }) => id === victim.id)).toBe(true);
    }
    const { median, worst } = spread(times);
    console.log(
      `n=3, power off to dead everywhere: median ${median.toFixed(0)} ms, worst of 300 ${worst.toFixed(0)} ms`,
    );
    expect(median).toBeLessThan(1_050);
    expect(worst).toBeLessThan(1_450);
  });

  test.each([5, 10, 50])("all nodes of %d detect a power loss within seconds", (count) => {
    const times: number[] = [];
    for (let seed = 1; seed <= (count === 50 ? rounds(2, 6) : rounds(10, 30)); seed++) {
      const fleet = settled(seed, count);
      const victim = fleet.node(fleet.rng.int(count));
      fleet.powerOff(victim);
      times.push(defined(untilDead(fleet, victim), "a death"));
    }
    const { median, worst } = spread(times);
    console.log(
      `n=${count}, power off to dead everywhere: median ${median.toFixed(0)} ms, worst ${worst.toFixed(0)} ms`,
    );
    expect(median).toBeLessThan(2_500);
    expect(worst).toBeLessThan(4_500);
  });

  test("two of three nodes that fail together are both declared dead", () => {
    for (let seed = 1; seed <= rounds(6, 20); seed++) {
      const fleet = settled(seed, 3);
      fleet.powerOff(fleet.node(1));
      fleet.powerOff(fleet.node(2));
      expect(untilDead(fleet, fleet.node(1), 4_000)).toBeDefined();
      expect(untilDead(fleet, fleet.node(2), 4_000)).toBeDefined();
    }
  });

  test("the first probe of a failed member begins about e/(e-1) = 1.58 periods after it fails (SWIM 3.3)", () => {
    const periods: number[] = [];
    for (let seed = 1; seed <= rounds(15, 40); seed++) {
      const fleet = settled(seed, 30);
      const victim = fleet.node(fleet.rng.int(30));
      fleet.powerOff(victim);
      const elapsed = fleet.runUntil(
        () => fleet.nodes.some((node) => node !== victim && fleet.statusAt(node, victim) === "suspect"),
        20_000,
      );
      periods.push(defined(elapsed, "a suspicion") / 200);
    }
    const mean = periods.reduce((sum, value) => sum + value, 0) / periods.length;
    // The suspicion comes one period after its probe began. Some node probes the victim within a period with
    // probability 1 - 1/e, and shuffled round-robin order (SWIM 4.3) can only shorten the wait.
    console.log(`n=30, failure to first suspicion: ${mean.toFixed(2)} periods, one of them the probe itself`);
    expect(mean).toBeGreaterThan(1);
    expect(mean).toBeLessThan(1 + 1.58);
  });
});

describe("no false deaths", () => {
  test.each([3, 6, 30])("while a third of %d nodes freezes for 1 to 8 s at a time", (count) => {
    for (let seed = 1; seed <= (count === 30 ? rounds(1, 3) : rounds(4, 12)); seed++) {
      const fleet = settled(seed, count);
      const starved = fleet.nodes.slice(0, count / 3);
      const keepFreezing = (node: SimulatedNode): void => {
        fleet.freeze(node, 1_000 + fleet.rng.next() * 7_000);
        fleet.at(8_000 + fleet.rng.next() * 1_000, () => keepFreezing(node));
      };
      for (const node of starved) fleet.at(fleet.rng.next() * 3_000, () => keepFreezing(node));
      fleet.run(60_000);
      expect({ seed, deaths: fleet.deaths() }).toEqual({ seed, deaths: [] });
    }
  });

  test("during a minute with 10% of datagrams lost and some duplicated", () => {
    for (let seed = 1; seed <= rounds(10, 15); seed++) {
      const fleet = settled(seed, 3 + (seed % 10), lossy);
      fleet.run(60_000);
      expect({ seed, deaths: fleet.deaths() }).toEqual({ seed, deaths: [] });
    }
  });

  test("when one link between three nodes is down and the third node relays", () => {
    for (let seed = 1; seed <= rounds(6, 20); seed++) {
      const fleet = settled(seed, 3);
      fleet.partition([fleet.node(0)], [fleet.node(1)]);
      fleet.run(20_000);
      expect({ seed, deaths: fleet.deaths() }).toEqual({ seed, deaths: [] });
    }
  });
});

describe("distant members", () => {
  const suspicions = (fleet: SimulatedFleet, since: number): number =>
    fleet.nodes
      .flatMap(({ events }) => events)
      .filter(({ at, event }) => at > since && event.kind === "member-suspected" && event.isOwnProbe).length;

  function withFar(seed: number, count: number, far: number, roundTripMs: number): SimulatedFleet {
    const fleet = new SimulatedFleet(seed, { count });
    for (const node of fleet.nodes.slice(-far)) node.distanceMs = roundTripMs / 2;
    fleet.startAll();
    fleet.run(30_000);
    return fleet;
  }

  test.each([
    [2, 1, 400],
    [3, 3, 260],
    [3, 1, 400],
    [7, 3, 400],
    [30, 3, 260],
  ])(
    "in a fleet of %d with %d at an RTT of %d ms, none is declared dead, or suspected after its RTT is measured",
    (count, far, ms) => {
      for (let seed = 1; seed <= (count === 30 ? 1 : rounds(2, 5)); seed++) {
        const fleet = withFar(seed, count, far, ms);
        fleet.run(30_000);
        expect([seed, fleet.deaths(), suspicions(fleet, 30_000)]).toEqual([seed, [], 0]);
      }
    },
  );

  test("none is declared dead when round trips are 100 to 500 ms at random", () => {
    for (let seed = 1; seed <= 10; seed++) {
      const fleet = settled(seed, 2 + seed, { ...lan, delayMinMs: 50, delayMaxMs: 250 });
      fleet.run(60_000);
      expect([seed, fleet.deaths()]).toEqual([seed, []]);
    }
  });

  test("none is declared dead when latency rises suddenly", () => {
    for (let seed = 1; seed <= rounds(6, 20); seed++) {
      const fleet = settled(seed, 2 + (seed % 4));
      fleet.node(1).distanceMs = 200;
      fleet.run(20_000);
      expect([seed, fleet.deaths()]).toEqual([seed, []]);
    }
  });

  test("a distant member that loses power is declared dead within seconds", () => {
    for (let seed = 1; seed <= 10; seed++) {
      const fleet = withFar(seed, 3, 1, 400);
      fleet.powerOff(fleet.node(2));
      expect(untilDead(fleet, fleet.node(2))).toBeLessThan(5_500);
    }
  });

  test("a nearby member's death is detected as fast as usual, even after it paused", () => {
    const times: number[] = [];
    for (let seed = 1; seed <= 40; seed++) {
      const fleet = withFar(seed, 3, 1, 400);
      const [neighbour, victim] = [fleet.node(0), fleet.node(1)];
      fleet.freeze(victim, 300 + fleet.rng.int(2_000));
      fleet.run(8_000 + fleet.rng.int(1_000));
      expect(neighbour.machine.leewayMs(victim.id)).toBe(0);
      fleet.powerOff(victim);
      times.push(
        defined(
          fleet.runUntil(() => fleet.statusAt(neighbour, victim) === "dead", 5_000),
          "a death",
        ),
      );
    }
    expect(spread(times).median).toBeLessThan(1_200);
  });
});

describe("a refused probe", () => {
  test("leads to death only after the grace period", () => {
    for (let seed = 1; seed <= rounds(10, 30); seed++) {
      const fleet = settled(seed, 3 + (seed % 4));
      const victim = fleet.node(1);
      fleet.stopAgent(victim);
      const elapsed = defined(untilDead(fleet, victim), "a death");
      expect(elapsed).toBeGreaterThan(10_000);
      expect(elapsed).toBeLessThan(11_500);
    }
  });

  test("is refuted immediately when the agent restarts", () => {
    for (let seed = 1; seed <= rounds(10, 30); seed++) {
      const fleet = settled(seed, 3 + (seed % 4));
      const victim = fleet.node(1);
      fleet.stopAgent(victim);
      fleet.run(2_000 + fleet.rng.next() * 6_000);
      fleet.restart(victim, [fleet.node(0).address]);
      expect(fleet.runUntil(() => fleet.hasConverged(), 1_500)).toBeDefined();
      expect(fleet.deaths()).toEqual([]);
    }
  });

  test("keeps its grace period when another member cannot reach the machine", () => {
    for (let seed = 1; seed <= rounds(6, 20); seed++) {
      const fleet = settled(seed, 3);
      const victim = fleet.node(1);
      fleet.partition([fleet.node(2)], [victim]);
      fleet.stopAgent(victim);
      fleet.run(8_000);
      expect({ seed, deaths: fleet.deaths() }).toEqual({ seed, deaths: [] });
    }
  });

  test("loses its grace period when the machine stops responding too", () => {
    for (let seed = 1; seed <= rounds(10, 30); seed++) {
      const fleet = settled(seed, 3);
      const victim = fleet.node(1);
      fleet.stopAgent(victim);
      fleet.run(3_000);
      fleet.powerOff(victim);
      expect(defined(untilDead(fleet, victim), "a death")).toBeLessThan(2_000);
    }
  });
});

describe("convergence", () => {
  test.each([3, 7, 30])("%d nodes split for at least 20 s are one fleet again within 2.5 s", (count) => {
    const times: number[] = [];
    for (let seed = 1; seed <= (count === 30 ? rounds(1, 4) : rounds(10, 30)); seed++) {
      const fleet = settled(seed, count);
      const cut = 1 + fleet.rng.int(count - 1);
      fleet.partition(fleet.nodes.slice(0, cut), fleet.nodes.slice(cut));
      const isSplit = (): boolean => fleet.deaths().length === 2 * cut * (count - cut);
      expect(fleet.runUntil(isSplit, 120_000)).toBeDefined();
      fleet.run(20_000);
      fleet.heal();
      times.push(
        defined(
          fleet.runUntil(() => fleet.hasConverged(), 30_000),
          `convergence of seed ${seed}`,
        ),
      );
    }
    const { median, worst } = spread(times);
    console.log(
      `n=${count}, healed to one fleet: median ${median.toFixed(0)} ms, worst ${worst.toFixed(0)} ms`,
    );
    expect(worst).toBeLessThan(2_500);
  });

  test("after a partition heals, no node declares a member of its own side dead", () => {
    for (let seed = 1; seed <= rounds(20, 60); seed++) {
      const count = 3 + (seed % 5);
      const fleet = settled(seed, count);
      const cut = 1 + fleet.rng.int(count - 1);
      const sides = [fleet.nodes.slice(0, cut), fleet.nodes.slice(cut)];
      const sideOf = (id: string): number => sides.findIndex((side) => side.some((node) => node.id === id));
      fleet.partition(sides[0] ?? [], sides[1] ?? []);
      fleet.run(2_000 + fleet.rng.int(8_000));
      fleet.heal();
      expect(fleet.runUntil(() => fleet.hasConverged(), 20_000)).toBeDefined();
      fleet.run(5_000);
      const deaths = fleet
        .deaths()
        .map(({ observer, id }) => ({ seed, observer: sideOf(fleet.node(observer).id), id }));
      expect(deaths.filter(({ observer, id }) => observer === sideOf(id))).toEqual([]);
    }
  });

  test("a node that lost power rejoins under its ID without stored state", () => {
    for (let seed = 1; seed <= rounds(10, 30); seed++) {
      const fleet = settled(seed, 4);
      const victim = fleet.node(2);
      fleet.powerOff(victim);
      untilDead(fleet, victim);
      fleet.restart(victim, [fleet.node(0).address]);
      expect(fleet.runUntil(() => fleet.hasConverged(), 2_000)).toBeDefined();
    }
  });

  test("a node restarted without join addresses is reconnected by the members that know it", () => {
    const fleet = settled(5, 3);
    fleet.restart(fleet.node(1), []);
    expect(fleet.runUntil(() => fleet.hasConverged(), 2_000)).toBeDefined();
  });

  test("joining waits for a seed that starts later", () => {
    const fleet = new SimulatedFleet(9, { count: 2 });
    const [first, second] = [fleet.node(0), fleet.node(1)];
    fleet.stopAgent(first);
    fleet.feed(second, { kind: "start" });
    fleet.feed(second, { kind: "join", addresses: [first.address, second.address] });
    fleet.run(5_500);
    expect(second.machine.members()).toHaveLength(1);
    fleet.restart(first, []);
    expect(fleet.runUntil(() => fleet.hasConverged(), 1_500)).toBeDefined();
  });

  test("the fleet converges after any mix of faults ends", () => {
    for (let seed = 1; seed <= rounds(13, 40); seed++) {
      const count = 3 + (seed % 8);
      const fleet = settled(seed, count, lossy);
      for (let round = 0; round < 12; round++) {
        const node = fleet.node(fleet.rng.int(count));
        const rng = fleet.rng.int(5);
        if (rng === 0 && node.state === "running") fleet.freeze(node, fleet.rng.next() * 15_000);
        if (rng === 1) fleet.powerOff(node);
        if (rng === 2) fleet.stopAgent(node);
        if (rng === 3 && node.state !== "running")
          fleet.restart(node, [fleet.node((node.index + 1) % count).address]);
        if (rng === 4)
          fleet.partition(
            [node],
            fleet.nodes.filter((other) => other !== node && fleet.rng.int(2) === 0),
          );
        fleet.run(fleet.rng.next() * 5_000);
        if (fleet.rng.int(3) === 0) fleet.heal();
      }
      fleet.faults = lan;
      fleet.heal();
      for (const node of fleet.nodes) {
        if (node.state === "off" || node.state === "stopped") {
          fleet.restart(
            node,
            fleet.nodes.filter((other) => other !== node).map(({ address }) => address),
          );
        }
      }
      const elapsed = fleet.runUntil(() => fleet.hasConverged(), 60_000);
      expect({ seed, converged: elapsed !== undefined }).toEqual({ seed, converged: true });
      fleet.run(5_000);
      expect({ seed, steady: fleet.hasConverged() }).toEqual({ seed, steady: true });
    }
  });
});

describe("leaving, gossip and dead members", () => {
  test("a leave reaches all nodes, is not reported as a death, and the node is not revived", () => {
    const fleet = settled(3, 5);
    const leaver = fleet.node(4);
    fleet.feed(leaver, { kind: "leave" });
    const isOver = (): boolean => leaver.events.some(({ event }) => event.kind === "self-left");
    expect(fleet.runUntil(isOver, 1_100)).toBeDefined();
    fleet.powerOff(leaver);
    fleet.run(5_000);
    expect(fleet.nodes.slice(0, 4).map((node) => fleet.statusAt(node, leaver))).toEqual([
      "left",
      "left",
      "left",
      "left",
    ]);
    expect(fleet.deaths()).toEqual([]);
  });

  test.each(["update-meta", "update-addresses"] as const)("%s during a leave does not cancel it", (kind) => {
    const fleet = settled(3, 2);
    const leaver = fleet.node(1);
    const { addresses, meta } = leaver.machine.self;
    // After this gossip, the leave waits for the next interval.
    fleet.feed(leaver, { kind, addresses, meta });
    fleet.feed(leaver, { kind: "leave" });
    fleet.feed(leaver, { kind, addresses, meta: { ...meta, freeCpuMillis: 1 } });
    fleet.run(1_100);
    fleet.powerOff(leaver);
    fleet.run(5_000);
    expect(fleet.statusAt(fleet.node(0), leaver)).toBe("left");
  });

  test("a metadata change reaches all nodes", () => {
    const fleet = settled(4, 20, lossy);
    const meta = { freeCpuMillis: 1, freeMemoryBytes: 2, protocolVersions: [1, 2] as const };
    fleet.feed(fleet.node(7), { kind: "update-meta", meta });
    const isKnown = (): boolean =>
      fleet.nodes.every(({ machine }) => machine.member(fleet.node(7).id)?.meta.freeCpuMillis === 1);
    expect(fleet.runUntil(isKnown, 3_000)).toBeDefined();
  });

  test("an address change reaches all nodes", () => {
    const fleet = settled(4, 20, lossy);
    const addresses = [...fleet.node(7).machine.self.addresses, "10.0.0.33:7440"];
    fleet.feed(fleet.node(7), { kind: "update-addresses", addresses });
    const isKnown = (): boolean =>
      fleet.nodes.every(
        ({ machine }) => machine.member(fleet.node(7).id)?.addresses.length === addresses.length,
      );
    expect(fleet.runUntil(isKnown, 3_000)).toBeDefined();
  });

  test("all nodes drop a dead member after forgetAfterMs, including nodes that joined later", () => {
    const fleet = new SimulatedFleet(6, {
      count: 4,
      options: { forgetAfterMs: 120_000, probeIntervalMs: 1_000 },
    });
    const [first, second, third, late] = [fleet.node(0), fleet.node(1), fleet.node(2), fleet.node(3)];
    for (const node of [first, second, third]) {
      fleet.feed(node, { kind: "start" });
      fleet.feed(node, { kind: "join", addresses: [first.address] });
    }
    fleet.run(3_000);
    fleet.powerOff(third);
    fleet.run(60_000);
    fleet.feed(late, { kind: "start" });
    fleet.feed(late, { kind: "join", addresses: [second.address] });
    fleet.run(30_000);
    expect([first, second, late].map((node) => fleet.statusAt(node, third))).toEqual([
      "dead",
      "dead",
      "dead",
    ]);
    fleet.run(60_000);
    expect([first, second, late].map((node) => fleet.statusAt(node, third))).toEqual([
      undefined,
      undefined,
      undefined,
    ]);
  });

  test("a fleet reconnects after a partition that outlasts forgetAfterMs", () => {
    const options = { forgetAfterMs: 60_000, probeIntervalMs: 1_000 };
    const fleet = new SimulatedFleet(9, { count: 6, options });
    fleet.startAll();
    fleet.run(10_000);
    const [left, right] = [fleet.nodes.slice(0, 3), fleet.nodes.slice(3)];
    fleet.partition(left, right);
    const hasForgotten = (): boolean =>
      left.every((a) => right.every((b) => !a.machine.member(b.id) && !b.machine.member(a.id)));
    expect(fleet.runUntil(hasForgotten, 120_000)).toBeDefined();
    // One node restarts during the partition, with only its stored list of members.
    const node = fleet.node(0);
    fleet.restart(node, [fleet.node(1).address]);
    const members = right.map(({ id, address }) => ({ id, address }));
    fleet.feed(node, { kind: "remember", members });
    fleet.run(60_000);
    fleet.heal();
    expect(fleet.runUntil(() => fleet.hasConverged(), 35_000)).toBeDefined();
  });

  test("an idle fleet of any size sends a few datagrams per node and second, all within the size limit", () => {
    for (const count of [3, 10, 50]) {
      const fleet = settled(11, count, lan, true);
      fleet.run(20_000);
      const before = fleet.datagrams;
      fleet.run(20_000);
      const perNodePerSecond = (fleet.datagrams - before) / count / 20;
      // Ten pings in three seconds each way.
      expect(perNodePerSecond).toBeGreaterThan(6);
      expect(perNodePerSecond).toBeLessThan(7.5);
      expect(fleet.longestDatagram).toBeLessThan(1_200);
    }
  });

  test("members align their probes without probing more often", () => {
    for (const delayMs of [0.5, 30]) {
      const fleet = settled(11, 3, { ...lan, delayMinMs: delayMs, delayMaxMs: delayMs });
      fleet.run(20_000);
      const from = fleet.pings.length;
      fleet.run(20_000);
      const pings = fleet.pings.slice(from);
      const perNodePerSecond = pings.length / 3 / 20;
      expect(perNodePerSecond).toBeGreaterThan(3.2);
      expect(perNodePerSecond).toBeLessThan(3.5);
      if (delayMs > 1) continue;
      // Each period has three pings within a few milliseconds, and then no wake-up until the next.
      const pauses = pings.slice(1).map((at, i) => at - defined(pings[i], "a ping"));
      expect(pauses.filter((ms) => ms > 250).length).toBeGreaterThan(62);
    }
  });

  test("a single node needs no timer", () => {
    const fleet = new SimulatedFleet(1, { count: 1 });
    fleet.feed(fleet.node(0), { kind: "start" });
    expect(fleet.node(0).machine.deadline()).toBeUndefined();
  });
});

test("the trace is the same for the same seed and differs for another", () => {
  const trace = (seed: number): number => {
    const fleet = new SimulatedFleet(seed, { count: 6, faults: lossy, isTraced: true });
    fleet.startAll();
    fleet.run(5_000);
    fleet.freeze(fleet.node(1), 3_000);
    fleet.powerOff(fleet.node(2));
    fleet.run(10_000);
    return fleet.traceHash;
  };
  expect(trace(42)).toBe(trace(42));
  expect(trace(42)).not.toBe(trace(43));
});
