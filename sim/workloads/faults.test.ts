import { expect, test } from "bun:test";
import { logDefaults } from "../../src/node/log-options.ts";
import { WriteLedger } from "../checkers/writes.ts";
import { lanLink, World } from "../world/world.ts";
import { Faults } from "./faults.ts";
import { profileOf } from "./profile.ts";

test("the end of the faults leaves every node open, even if a paused agent delays a drain", async () => {
  const seed = 1;
  const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const profile = profileOf(seed, { features: new Set(["drain"]) });
  const faults = new Faults(world, new WriteLedger(world), profile);
  try {
    await world.boot();
    world.stopAgent(world.node(1), 3_000);
    // No time passes between these steps, so their requests are still pending at the end.
    for (let step = 0; step < 200; step++) await faults.act();
    expect(faults.count).toBeGreaterThan(0);
    await faults.end();
    await world.run(10_000);
    const closed = world.live.filter(({ agent }) => agent?.promiseTableSummary().isClosed === true);
    expect(closed.map(({ name }) => name)).toEqual([]);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
