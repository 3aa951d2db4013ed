/** A recovery or a merge of lineages does not bring back hosts without a restriction that a command has added. */
import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import { hostItemsOf, withHosts } from "../../src/model/ingress/claims.ts";
import { ingressProgram } from "../../src/model/ingress/site.ts";
import type { SimulatedNode } from "../world/world.ts";
import { cut, inFleet, spec, type Fleet } from "./recovery-fleet.ts";

const site = { host: "a.test", port: 80 };
const open = withHosts(spec, [site]);
const guarded = withHosts(spec, [{ ...site, addresses: ["192.0.2.0/24"] }]);

/** Reads routes as an ingress does. Returns, for each change of the route, whether its host is restricted. */
function followRoute(node: SimulatedNode, signal: AbortSignal): readonly boolean[] {
  const opened = defined(node.agent, "an agent").watch.routes({ program: ingressProgram, have: {}, signal });
  assert(opened.ok, "a stream");
  const states: boolean[] = [];
  void (async () => {
    for await (const lines of opened.value)
      for (const line of lines) {
        if (!("route" in line && "is" in line)) continue;
        const isRestricted = JSON.stringify(line.is).includes("192.0.2.0");
        if (isRestricted !== states.at(-1)) states.push(isRestricted);
      }
  })();
  return states;
}

async function expectRestricted(fleet: Fleet): Promise<void> {
  expect(hostItemsOf((await fleet.settled()).spec)).toEqual(hostItemsOf(guarded));
}

test.each([
  ["majority", 1, 3, true],
  ["majority", 1, 3, false],
  ["minority", 3, 1, true],
  ["minority", 3, 1, false],
])(
  "a restriction of the %s lasts through the merge (n%d restricts; n%d scales: %p)",
  async (_side, own, other, scales) => {
    await inFleet(3, async (fleet) => {
      const { world } = fleet;
      await fleet.write("declare", world.node(1), open);
      await world.run(15_000);
      const ending = new AbortController();
      const states = followRoute(world.node(own), ending.signal);
      cut(world, [world.node(3)]);
      await world.run(15_000);
      // The minority stores the change, but reports that the other machines have not confirmed it.
      const { deployments } = defined(world.node(own).agent, "an agent");
      await world.settle(deployments.declare(guarded, { requestId: "guard", createOnly: false }), 30_000);
      if (scales) await fleet.write(2, world.node(other));
      await world.run(3_000);
      world.net.healAll();
      await expectRestricted(fleet);
      ending.abort();
      expect(states).toEqual([false, true]);
    });
  },
);

test("a recovery from the cohort record has a restriction that was added just before the voters were lost", async () => {
  await inFleet(7, async (fleet) => {
    await fleet.write("declare", undefined, open);
    await fleet.world.run(15_000);
    const voters = (await fleet.votersFirst()).slice(0, 3);
    await fleet.write("declare", undefined, guarded);
    for (const node of voters) fleet.world.powerOff(node);
    await fleet.world.run(30_000);
    await expectRestricted(fleet);
  });
});
