/**
 * Checks C1, C3 to C6 and C8 of docs/internals/protocols/consensus.md under faults, that a group recovers and
 * quiesces afterwards, and that a quiesced group replaces a lost leader.
 */
import { expect, test } from "bun:test";
import { createRng } from "../rng.ts";
import { seeds } from "../../../test/rounds.ts";
import { SimulatedGroup } from "./testing/simulated-group.ts";

const all = seeds(15, 1_000);

function runSeed(seed: number): SimulatedGroup {
  try {
    const group = new SimulatedGroup(createRng(seed));
    group.runFaulty(1500);
    group.heal();
    group.checkQuiescence();
    group.heal();
    return group;
  } catch (cause) {
    const what = cause instanceof Error ? cause.stack : String(cause);
    throw new Error(`seed ${seed} (SEED=${seed} repeats it): ${what}`, { cause });
  }
}

test("groups stay safe under faults and recover from them", () => {
  const totals = { committed: 0, terms: 0, crashes: 0, snapshots: 0, confChanges: 0, rests: 0 };
  for (const seed of all) {
    const { counts } = runSeed(seed);
    totals.committed += counts.committed;
    totals.terms += counts.terms;
    totals.crashes += counts.crashes;
    totals.snapshots += counts.snapshots;
    totals.confChanges += counts.confChanges;
    totals.rests += counts.rests;
  }
  console.log(`${all.length} seeds: ${JSON.stringify(totals)}`);
  if (all.length === 1) return;
  for (const count of Object.values(totals)) expect(count).toBeGreaterThan(all.length / 2);
});

test("the same seed produces the same run", () => {
  expect(runSeed(7).trace).toBe(runSeed(7).trace);
});
