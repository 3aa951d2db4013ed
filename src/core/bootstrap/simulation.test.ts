/**
 * Seeded simulations in which several nodes create the same deployment concurrently, and one of them may lose
 * power.
 */
import { expect, test } from "bun:test";
import { rounds } from "../../../test/rounds.ts";
import { defined } from "../../model/assert.ts";
import { createRng } from "../rng.ts";
import { BootstrapSimulation } from "./testing/bootstrap-simulation.ts";

function play(seed: number): BootstrapSimulation {
  const rng = createRng(seed * 7919);
  const fleet = new BootstrapSimulation(seed, 1 + rng.int(5));
  fleet.time.run(100);
  for (let sponsors = 1 + rng.int(3); sponsors > 0; sponsors--) {
    const node = defined(fleet.nodes[rng.int(fleet.nodes.length)], "a node");
    fleet.time.at(rng.next() * 12, () => fleet.declare(node));
  }
  if (rng.int(3) > 0) {
    const node = defined(fleet.nodes[rng.int(fleet.nodes.length)], "a node");
    fleet.time.at(rng.next() * 40, () => fleet.powerOff(node));
    fleet.time.at(500 + rng.next() * 5_000, () => fleet.powerOn(node));
  }
  fleet.time.run(60_000);
  return fleet;
}

test("F1, F6, F8, F9: one of several concurrent bootstraps is accepted, and only its cohort remains", () => {
  const count = rounds(200, 600);
  let accepted = 0;
  for (let seed = 1; seed <= count; seed++) {
    const fleet = play(seed);
    const kept = new Set(fleet.nodes.flatMap(({ disk }) => [...disk.keys()]));
    expect({ seed, breaches: fleet.breaches }).toEqual({ seed, breaches: [] });
    expect({ seed, kept: kept.size <= 1, accepted: fleet.accepted.size <= 1 }).toEqual({
      ...{ seed, kept: true, accepted: true },
    });
    for (const group of fleet.accepted)
      expect({ seed, touched: fleet.touched() }).toEqual({ seed, touched: [group] });
    accepted += fleet.accepted.size;
  }
  expect(accepted).toBeGreaterThan((count * 5) / 6);
});
