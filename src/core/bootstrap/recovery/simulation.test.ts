/**
 * Seeded simulations with network partitions and power loss while users change one deployment. Set
 * `RECOVERY_SEEDS=20000` for a long run.
 */
import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import { createRng, type Rng } from "../../rng.ts";
import { RecoverySimulation } from "../testing/recovery-simulation.ts";

const seeds = Number(process.env["RECOVERY_SEEDS"] ?? 120);

function strike(played: RecoverySimulation, rng: Rng): void {
  const { nodes } = played.fleet;
  const node = defined(nodes[rng.int(nodes.length)], "a node");
  const fault = rng.int(8);
  if (fault < 3) {
    // Replace the previous partition with a new one, or with none.
    played.unlinked.clear();
    for (const one of nodes) one.side = rng.int(fault + 1);
  } else if (fault === 3) {
    played.unlinked.add(node);
    node.side = -1 - nodes.indexOf(node);
  } else if (fault === 4) played.recover(node, rng.int(2) === 0);
  else for (const one of nodes) (rng.int(2) === 0 ? played.powerOff : played.powerOn).call(played, one);
  played.changed();
}

function play(seed: number): RecoverySimulation {
  const rng = createRng(seed);
  const played = new RecoverySimulation(rng, { nodes: 2 + rng.int(5), isExclusive: rng.int(6) === 0 });
  const { time, fleet } = played;
  time.run(2_000);
  for (let faults = 2 + rng.int(5); faults > 0; faults--) {
    strike(played, rng);
    for (let changes = 0; changes < 3; changes++) {
      time.run(rng.next() ** 2 * 10_000);
      played.declare(defined(fleet.nodes[rng.int(fleet.nodes.length)], "a node"), rng.int(40) === 0);
    }
  }
  played.unlinked.clear();
  for (const node of fleet.nodes) node.side = 0;
  for (const node of fleet.nodes) played.powerOn(node);
  played.changed();
  time.run(10_000);
  played.isStormy = false;
  time.run(50_000);
  return played;
}

test("A1, A3, A5, A6, A8, R1 to R3, L1, L2: lineages are recovered from surviving state, lose nothing, and merge into one", () => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= seeds; seed++) {
    const played = play(seed);
    const { fleet, breaches } = played;
    const [first] = fleet.nodes;
    const living = defined(first?.record, "a cohort record");
    const kept = fleet.nodes.flatMap(({ members, cohortRef }) =>
      [...members.keys(), cohortRef?.group ?? []].flat(),
    );
    const hasLeader = fleet.leaderOf(defined(first, "a node"), living.group) !== undefined;
    expect({ seed, breaches, kept: [...new Set(kept)], isLed: hasLeader }).toEqual({
      ...{ seed, breaches: [], kept: living.deleted ? [] : [living.group], isLed: !living.deleted },
    });
    for (const kind of played.seen) seen.add(kind);
  }
  const reached = [
    "found-anew",
    "unlinked",
    "exclusive-waits",
    "yielded",
    "holds",
    "declared-in-vain",
    "failed",
  ];
  expect(reached.filter((kind) => !seen.has(kind))).toEqual([]);
});
