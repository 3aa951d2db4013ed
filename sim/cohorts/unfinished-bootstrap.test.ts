/** A voter keeps a bootstrap without a cohort record, while one voter lacks it and one is silent (rule F9). */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { isolate } from "../workloads/exclusive.ts";
import type { SimulatedNode } from "../world/world.ts";
import { inFleet, spec, type Fleet } from "./recovery-fleet.ts";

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

/** Creates the deployment, and restores the first node's disk to its state before the creation. */
async function createAndRestore(fleet: Fleet, interrupt: () => void): Promise<void> {
  const { world } = fleet;
  const founder = world.node(1);
  const image = founder.disk.image();
  await fleet.write("declare");
  world.powerOff(founder);
  founder.disk.restore(image);
  interrupt();
  await world.run(200);
  expect(world.nodes.map(hasSnapshot)).toEqual([false, true, true]);
  await world.startAgent(founder);
}

test("an acknowledged creation stays if its bootstrap node is restored while a live voter is silent", () =>
  inFleet(3, async (fleet) => {
    const { world } = fleet;
    const [second, third] = [world.node(2), world.node(3)];
    let isSilent = true;
    await createAndRestore(fleet, () => {
      loseCalls(second, (to) => isSilent && to === third.id);
      // Without Raft messages, the two voters elect no leader.
      for (const { agent } of [second, third]) {
        const { peers } = defined(agent, "an agent");
        const [post, postEach] = [peers.post.bind(peers), peers.postEach.bind(peers)];
        peers.post = (...message) => (isSilent ? undefined : post(...message));
        peers.postEach = (...message) => (isSilent ? undefined : postEach(...message));
      }
    });
    await world.run(25_000);
    expect(world.nodes.map(hasSnapshot)).toEqual([false, true, true]);
    isSilent = false;
    await fleet.whole(3, 40_000);
    expect(world.logged("conflict-warning")).toHaveLength(0);
  }));

test("an acknowledged creation is reported if its bootstrap node is restored while a voter is dead", () =>
  inFleet(3, async (fleet) => {
    const { world } = fleet;
    await createAndRestore(fleet, () => isolate(world, world.node(3)));
    await world.run(40_000);
    expect(hasSnapshot(world.node(2))).toBe(false);
    expect(world.logged("conflict-warning").length).toBeGreaterThan(0);
  }));
