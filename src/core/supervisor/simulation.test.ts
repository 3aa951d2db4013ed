/**
 * Runs random replicas on a simulated node. Steps are slow, fail or report the wrong result, containers exit
 * or become unhealthy, mounts break or hang, and the agent dies or loses power between any two effects.
 */
import { expect, test } from "bun:test";
import { seeds } from "../../../test/rounds.ts";
import { SimulatedNode } from "./testing/simulated-node.ts";
import { checkAtRest } from "./testing/check-at-rest.ts";

const faultyMs = 30_000;
/** Long enough for the longest backoff and for the observation after it. */
const peacefulMs = 150_000;
const quietMs = 20_000;

function simulate(seed: number): SimulatedNode {
  const node = new SimulatedNode(seed);
  try {
    node.run(faultyMs, peacefulMs);
    checkAtRest(node);
    const before = node.effects;
    node.idle(quietMs);
    if (node.effects !== before) throw new Error("a node at rest does something");
  } catch (error) {
    const tail = node
      .trace()
      .filter((line) => !line.includes(" probe "))
      .slice(-80)
      .join("\n");
    throw new Error(`seed ${seed} (SEED=${seed} reproduces it): ${String(error)}\n${tail}`, { cause: error });
  }
  return node;
}

const all = seeds(15, 1_000);

test(`K1 to K11, K14 and K15 hold over ${all.length} seeds`, () => {
  let restarts = 0;
  let released = 0;
  let aborts = 0;
  for (const seed of all) {
    const node = simulate(seed);
    for (const view of node.agent?.entries() ?? []) restarts += view.report.restarts;
    aborts += node.machine.mounts.heldAborts;
    for (const award of node.awards.values()) if (award.isReleased) released++;
  }
  if (all.length === 1) return;
  // Check that the simulation actually caused restarts, releases and aborts.
  expect(aborts).toBeGreaterThan(0);
  expect(restarts).toBeGreaterThan(0);
  expect(released).toBeGreaterThan(0);
});

test("the same seed gives the same trace", () => {
  expect(simulate(7).trace()).toEqual(simulate(7).trace());
});
