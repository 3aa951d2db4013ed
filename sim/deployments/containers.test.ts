import { expect, test } from "bun:test";
import { seeds } from "../../test/rounds.ts";
import { storm } from "../workloads/storm.ts";

/** Multi-container replicas with init containers, probes and hooks, under every kind of fault. */
test.each(seeds(2, 8))("seed %d: multi-container replicas survive a storm", async (seed) => {
  const profile = { deployments: ["duo", "web"], replicasMax: 4 };
  expect((await storm({ seed, profile })).problems).toEqual([]);
});
