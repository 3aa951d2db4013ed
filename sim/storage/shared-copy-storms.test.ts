/** The users of two shared replicated volumes write through random faults. */
import { expect, test } from "bun:test";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { seeds } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import type { OneVolume } from "./one-volume.ts";
import {
  checkMounted,
  cutOff,
  group,
  isRedundant,
  runningUsers,
  startShared,
  usersRun,
  volume,
} from "./shared-copies-harness.ts";

const faults: readonly ((fleet: OneVolume, node: SimulatedNode, rng: Rng) => unknown)[] = [
  ({ world }, node) => world.powerOff(node),
  ({ world }, node) => world.killAgent(node),
  ({ world }, node, rng) => world.stopAgent(node, rng.int(15_000)),
  ({ world }, node) => world.shutDown(node).catch(() => {}),
  (_, { disks }) => disks.killDaemons(),
  (_, { agent, name }) => agent?.moves.begin({ namespace: "default", name: volume().name, to: name }, {}),
  cutOff,
];

/** Lets each running user write and sync a new file. */
function write({ world }: OneVolume, acknowledged: string[]): void {
  for (const { machine, disks, name } of world.nodes)
    for (const [at, container] of machine.all().entries()) {
      const bind = container.spec.mounts?.find(({ target }) => target === "/data");
      const mount = bind?.kind === "bind" ? disks.volumeAt(bind.source)?.mount : undefined;
      if (mount === undefined || container.status.phase !== "running" || container.isInKernel === true)
        continue;
      const file = `${name} ${at} ${world.clock.now()}`;
      const synced = mount.write(`data/${file}`, "x").then((isWritten) => isWritten && mount.flush());
      void machine.uninterruptible(container, synced).then((isSynced) => isSynced && acknowledged.push(file));
    }
}

test.each(seeds(1, 100))(
  "seed %d loses no synced file, and the users run again",
  async (seed) => {
    const rng = createRng(seed);
    const pick = <T>(items: readonly T[]): T => defined(items[rng.int(items.length)], "an item");
    const modes = [{}, { failover: "fast" }] as const;
    const specs = group(pick(modes), pick(modes));
    await using fleet = await startShared(specs, { seed, nodes: 3 + rng.int(3) });
    const { world } = fleet;
    const acknowledged: string[] = [];
    const run = async (forMs: number): Promise<void> => {
      for (let ms = 0; ms < forMs; ms += 500) {
        write(fleet, acknowledged);
        await world.run(500);
        checkMounted(fleet);
      }
    };
    for (let round = 0; round < 8; round++) {
      const node = pick([pick(world.nodes), fleet.replica?.node ?? pick(world.nodes)]);
      if (node.agent !== undefined) void pick(faults)(fleet, node, rng);
      await run(rng.int(pick([4_000, 20_000])));
      world.net.healAll();
      for (const one of world.nodes) if (one.agent === undefined) await world.startAgent(one);
      await run(rng.int(10_000));
    }
    await run(30_000);
    for (const one of world.nodes) if (one.agent === undefined) await world.startAgent(one);
    await usersRun(fleet, undefined, 30_000);
    await isRedundant(fleet, specs, 120_000);
    await usersRun(fleet, undefined, 30_000);
    await run(1_000);
    // A move that a fault has delayed may switch over just now.
    await usersRun(fleet, undefined, 30_000);
    expect(runningUsers(fleet)).toHaveLength(3);
    expect(acknowledged.length).toBeGreaterThan(0);
    expect(new Set(acknowledged).difference(new Set(fleet.files()))).toEqual(new Set());
  },
  600_000,
);
