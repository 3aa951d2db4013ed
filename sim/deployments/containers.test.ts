import { expect, test } from "bun:test";
import { rounds } from "../../test/rounds.ts";
import { storm } from "../workloads/storm.ts";

/** Multi-container replicas with init containers, probes and hooks, under every kind of fault. */
const seeds = Array.from({ length: rounds(2, 8) }, (_, i) => 700 + i);

test.each(seeds)("seed %d: multi-container replicas survive a storm", async (seed) => {
  const profile = { deployments: ["duo", "web"], replicasMax: 4 };
  expect((await storm({ seed, profile })).problems).toEqual([]);
});
