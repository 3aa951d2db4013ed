import { expect, test } from "bun:test";
import { DiskHealth } from "./disk-health.ts";
import { timing } from "./protocol.ts";

test.each([
  { probeMs: 10, side: "other" },
  { probeMs: 350, side: "other" },
  { probeMs: 1_000, side: "own" },
])("with requests of 1 s and probes of $probeMs ms, the slow side is $side", ({ probeMs, side }) => {
  const health = new DiskHealth();
  for (let now = 0; now <= timing.slowWindowMs; now += 1_000) {
    health.observe({ link: "connected", inFlight: 1, completed: now / 1_000 }, now);
    health.beginCheck(now, true);
    health.endCheck(undefined, now + probeMs);
  }
  expect(health.slowSide).toBe(side);
});
