/** Tests the check of the other copy before a mount. */
import { expect, test } from "bun:test";
import { VirtualClock } from "../world/virtual-clock.ts";
import { checkPeer } from "../../src/node/replication/handover.ts";

test("the check of a silent peer ends when that peer is declared dead", async () => {
  const clock = new VirtualClock();
  const report = checkPeer(
    {
      clock,
      peers: { call: () => new Promise<never>(() => {}) },
      discovery: { known: () => ({ status: clock.now() === 0 ? "suspect" : "dead" }) },
    },
    { deployment: "db", namespace: "default", replica: 0 },
    { node: "primary", probes: false },
  );
  clock.advance(100);
  expect(await report).toEqual({ health: "unknown" });
});
