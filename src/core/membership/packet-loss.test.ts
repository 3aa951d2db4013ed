import { expect, test } from "bun:test";
import { lan, SimulatedFleet, type SimulatedNode } from "./testing/simulated-fleet.ts";

function fleetOf(count: number, seed = 1): SimulatedFleet {
  const fleet = new SimulatedFleet(seed, { count });
  fleet.startAll();
  fleet.run(20_000);
  return fleet;
}

/** Returns the node's verdict, such as `own avoids 0,1` or `avoids 2 names 2`. */
function verdictOf(fleet: SimulatedFleet, { machine }: SimulatedNode): string {
  const { isOwn, avoided, links } = machine.packetLoss.verdict;
  const listed = (word: string, ids: readonly string[]): readonly string[] =>
    ids.length === 0
      ? []
      : [word, fleet.nodes.flatMap(({ id, index }) => (ids.includes(id) ? index : [])).join()];
  return [...(isOwn ? ["own"] : []), ...listed("avoids", [...avoided]), ...listed("names", links)].join(" ");
}

/** Runs the fleet and gossips the warnings as an agent does. Returns the sequence of each node's verdicts. */
function verdicts(fleet: SimulatedFleet, seconds: number): readonly (readonly string[])[] {
  const seen = fleet.nodes.map((): string[] => []);
  for (let second = 0; second < seconds; second++) {
    fleet.run(1_000);
    for (const node of fleet.nodes) {
      const { isOwn } = node.machine.packetLoss.verdict;
      const { warnings = [], ...meta } = node.machine.self.meta;
      if (isOwn !== warnings.length > 0)
        fleet.feed(node, {
          kind: "update-meta",
          meta: { ...meta, warnings: isOwn ? [{ kind: "packet-loss" }] : [] },
        });
      const verdict = verdictOf(fleet, node);
      if (seen[node.index]?.at(-1) !== verdict) seen[node.index]?.push(verdict);
    }
  }
  return seen;
}

const after = (fleet: SimulatedFleet, seconds: number) => verdicts(fleet, seconds).map((all) => all.at(-1));

function pingsIn(fleet: SimulatedFleet, seconds: number): number {
  const before = fleet.pings.length;
  verdicts(fleet, seconds);
  return fleet.pings.length - before;
}

test.each([0.1, 0.2, 0.4])(
  "a machine with a loss of %d is avoided without flapping until the loss ends",
  (share) => {
    const fleet = fleetOf(3);
    const idlePings = pingsIn(fleet, 30);
    fleet.node(2).lossShare = share;
    expect(after(fleet, 25).slice(0, 2)).toEqual(["avoids 2", "avoids 2"]);
    verdicts(fleet, 35);
    expect(verdicts(fleet, 300)).toEqual([["avoids 2"], ["avoids 2"], ["own avoids 0,1"]]);
    const percent = fleet.node(0).machine.packetLoss.percent(fleet.node(2).id) ?? 0;
    expect(Math.abs(percent - 100 * (1 - (1 - share) ** 2))).toBeLessThan(12);
    fleet.node(2).lossShare = 0;
    expect(after(fleet, 45)).toEqual(["", "", ""]);
    expect(pingsIn(fleet, 30)).toBeLessThanOrEqual(idlePings + 3);
    expect(fleet.deaths()).toEqual([]);
  },
);

test("loss that comes and goes is one episode", () => {
  const fleet = fleetOf(3);
  fleet.node(2).lossShare = 0.2;
  verdicts(fleet, 30);
  for (let round = 0; round < 20; round++) {
    fleet.node(2).lossShare = round % 2 === 0 ? 0 : 0.2;
    expect(verdicts(fleet, 15)[0]).toEqual(["avoids 2"]);
  }
});

test.each([
  [0.01, 1],
  [0.015, 2],
  [0.02, 2],
  [0.03, 1],
  [0.03, 11],
  [0.05, 1],
  [0.2, 1],
])("a loss of %d on all links makes no node avoid another, also as it ends (seed %d)", (lossShare, seed) => {
  const fleet = fleetOf(3, seed);
  fleet.faults = { ...lan, lossShare };
  const during = verdicts(fleet, 300);
  fleet.faults = lan;
  expect([...during, ...verdicts(fleet, 60)].flat().filter((one) => !["", "own"].includes(one))).toEqual([]);
});

test("a machine that is much worse than the fleet's background loss is avoided", () => {
  const fleet = fleetOf(3);
  fleet.faults = { ...lan, lossShare: 0.01 };
  verdicts(fleet, 120);
  fleet.node(2).lossShare = 0.2;
  expect(after(fleet, 60).slice(0, 2)).toEqual(["avoids 2", "avoids 2"]);
});

test("two machines name their link, because neither can tell which end is at fault", () => {
  const fleet = fleetOf(2);
  fleet.node(1).lossShare = 0.2;
  expect(after(fleet, 25)).toEqual(["avoids 1 names 1", "avoids 0 names 0"]);
});

test("two lossy machines of five are both avoided", () => {
  const fleet = fleetOf(5);
  fleet.node(3).lossShare = fleet.node(4).lossShare = 0.2;
  expect(after(fleet, 60).slice(0, 3)).toEqual(["avoids 3,4", "avoids 3,4", "avoids 3,4"]);
});

test("late and reordered acks of overloaded machines are not packet loss", () => {
  const fleet = fleetOf(3);
  fleet.faults = { ...lan, delayMaxMs: 200 };
  for (let round = 0; round < 100; round++) {
    fleet.freeze(fleet.node(fleet.rng.int(3)), fleet.rng.int(4_000));
    expect(after(fleet, 2)).toEqual(["", "", ""]);
  }
});

test("a few restarts and broken links are not packet loss", () => {
  const fleet = fleetOf(3);
  for (const downMs of [500, 2_000, 30_000]) {
    fleet.stopAgent(fleet.node(2));
    fleet.run(downMs);
    fleet.restart(fleet.node(2), [fleet.node(0).address]);
    expect(verdicts(fleet, 3)).toEqual([[""], [""], [""]]);
    fleet.partition([fleet.node(0)], [fleet.node(2)]);
    fleet.run(downMs);
    fleet.heal();
    expect(verdicts(fleet, 3)).toEqual([[""], [""], [""]]);
  }
});
