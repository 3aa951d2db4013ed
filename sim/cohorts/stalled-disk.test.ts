/**
 * A stalled node: its disk accepts no writes, so it still responds to pings but cannot serve any deployment.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { stallGraceMs } from "../../src/node/fleet/node-settings/store-stall.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const isLeader = ({ agent }: SimulatedNode): boolean =>
  agent?.cohorts().some((member) => member.isLeader) ?? false;

test.each([
  { seed: 1, isOfLeader: true },
  { seed: 2, isOfLeader: true },
  { seed: 3, isOfLeader: false },
  { seed: 4, isOfLeader: false },
])(
  "seed $seed: a stalled node loses leadership immediately and its promises after a grace period (leader: $isOfLeader)",
  async ({ seed, isOfLeader }) => {
    const world = new World({ seed, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const spec = { ...key, replicas: 4, template: templateOf("web", 0) };
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 4, 10_000)).toBe(true);
      await world.run(3_000);
      const victim = defined(
        world.live.find((node) => isLeader(node) === isOfLeader && holds(world, node)),
        "a node with a replica",
      );
      const witness = defined(world.live.find((node) => node !== victim)?.agent, "another agent");
      const held = async (): Promise<readonly string[]> => {
        const view = await world.settle(witness.deployments.inspect(key), 5_000);
        return view?.ok === true
          ? view.value.replicas.filter(({ ready }) => ready).map(({ node }) => node)
          : [];
      };
      const scale = async (replicas: number, requestId: string) =>
        world.settle(witness.deployments.scale(key, replicas, { requestId }), 5_000);
      victim.disk.isFull = true;
      // The node's replica exits, and the node can neither restart it nor report the exit.
      for (const { spec, status } of victim.machine.all())
        if (status.phase === "running") victim.machine.end(spec.id, 1);
      expect(await scale(5, "r2")).toMatchObject({ ok: true });
      const hasMoved = (): boolean => world.live.some((node) => node !== victim && isLeader(node));
      expect(await world.until(hasMoved, 3_000)).toBe(true);
      expect(await scale(6, "r3")).toMatchObject({ ok: true });
      await world.run(5_000);
      const seen = witness.fleet.nodes().find(({ id }) => id === victim.id);
      expect(seen).toMatchObject({ status: "suspect", condition: "stalled" });
      await world.run(stallGraceMs + 5_000);
      const holders = await held();
      expect(holders).toHaveLength(6);
      expect(holders).not.toContain(victim.id);
      victim.disk.isFull = false;
      const isBack = (): boolean =>
        witness.fleet.nodes().some((node) => node.id === victim.id && node.status === "alive");
      expect(await world.until(isBack, 5_000)).toBe(true);
      await world.run(5_000);
      expect(world.running()).toHaveLength(6);
      expect(await held()).toHaveLength(6);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

function holds(world: World, node: SimulatedNode): boolean {
  return world.running().some((running) => running.node === node);
}

test("a node serves requests again after its slow disk has made a directory request time out", async () => {
  const world = new World({ seed: 1, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const node = world.node(1);
    const { namespaces } = defined(node.agent, "an agent");
    await world.settle(namespaces.admit("shop"), 1_000);
    const setOpen = (isOpen: boolean) => world.settle(namespaces.set("shop", isOpen).catch(String), 10_000);
    node.syncMs = [3_000, 3_000];
    expect(await setOpen(true)).toContain("its disk is too slow");
    node.syncMs = [1, 1];
    await world.run(5_000);
    expect(await setOpen(false)).toMatchObject({ ok: true });
  } finally {
    await world.close();
  }
});
