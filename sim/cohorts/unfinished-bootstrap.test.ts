/** One of three voters keeps a bootstrap without a cohort record, one lacks it, and one is dead (rule F9). */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import type { SimulatedNode } from "../world/world.ts";
import { inFleet, spec } from "./recovery-fleet.ts";

const hasSnapshot = ({ disk }: SimulatedNode): boolean => (disk.records.get("snapshots")?.size ?? 0) > 0;

/** Makes the node's calls fail if `isLost` holds. */
function loseCalls({ agent }: SimulatedNode, isLost: (to: string, method: unknown) => boolean): void {
  const { peers } = defined(agent, "an agent");
  const [call, callEach] = [peers.call.bind(peers), peers.callEach.bind(peers)];
  const lost = (): Promise<never> => Promise.reject(new Error("lost"));
  peers.call = (to, method, ...rest) => (isLost(to, method) ? lost() : call(to, method, ...rest));
  peers.callEach = (nodes, method, ...rest) =>
    nodes.flatMap((to) => (isLost(to, method) ? lost() : callEach([to], method, ...rest)));
}

test.each(["a new name", "a tombstone"])(
  "an acknowledged creation on %s is recovered if its bootstrap node dies before it publishes the record",
  (base) =>
    inFleet(3, async (fleet) => {
      const { world } = fleet;
      if (base === "a tombstone") {
        await fleet.write("declare");
        await fleet.write("delete");
        expect(await world.until(() => !world.nodes.some(hasSnapshot), 900_000, 1_000)).toBe(true);
      }
      loseCalls(world.node(1), (to, method) => to === world.node(3).id && method === methods.found);
      await fleet.write("declare");
      world.powerOff(world.node(1));
      expect(world.nodes.map(hasSnapshot)).toEqual([true, true, false]);
      await fleet.whole(3, 40_000);
      await fleet.write(2);
      await fleet.whole(2, 10_000);
      await world.startAgent(world.node(1));
      expect((await fleet.settled()).desired).toBe(2);
    }),
);

test("a voter that has missed a rollback discards the creation although another voter is dead", () =>
  inFleet(3, async ({ world }) => {
    const [founder, voter, dead] = [world.node(1), world.node(2), world.node(3)];
    const { deployments } = defined(founder.agent, "an agent");
    loseCalls(founder, (to, method) =>
      to === voter.id ? method === methods.abandon : method === methods.found,
    );
    const response = deployments.declare(spec, { requestId: "r1", createOnly: true });
    expect(await world.settle(response, 10_000)).toMatchObject({ ok: false });
    world.powerOff(dead);
    expect(world.nodes.map(hasSnapshot)).toEqual([false, true, false]);
    await world.run(40_000);
    expect(world.nodes.filter(hasSnapshot)).toHaveLength(0);
    expect(world.running()).toHaveLength(0);
  }));
