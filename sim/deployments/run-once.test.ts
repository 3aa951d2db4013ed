/** `restart: never`: a run-once replica is not run again just because its node is gone. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "job" };

test.each([
  { seed: 1, end: "completed", loss: "destroy" },
  { seed: 2, end: "completed", loss: "leave" },
  { seed: 3, end: "running", loss: "destroy" },
  { seed: 4, end: "running", loss: "leave" },
] as const)(
  "seed $seed: a replica that is $end on a node that is gone ($loss) is restarted only by a user",
  async (how) => {
    const { seed, end, loss } = how;
    const starts: string[] = [];
    const world = new World({
      seed,
      nodes: 4,
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
      trace: (line) => {
        if (/info replica admitted .*promise/.test(line)) starts.push(line);
      },
    });
    try {
      await world.boot();
      const { containers, ...template } = templateOf("job", 1);
      // The `job` image exits after 2 s, with the exit code given as its command.
      const [container] = containers;
      const job = { ...defined(container, "its container"), command: ["0"] };
      const spec = { ...key, replicas: 1, template: { ...template, containers: [job] } };
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 1, 5_000)).toBe(true);
      const holder = defined(world.running()[0], "the replica").node;
      const witness = defined(world.live.find((node) => node !== holder)?.agent, "another agent");
      await world.run(end === "completed" ? 5_000 : 500);
      if (loss === "destroy") world.destroy(holder);
      else world.leave(holder);
      await world.run(20_000);
      expect(starts).toHaveLength(1);
      const view = await world.settle(witness.deployments.inspect(key), 5_000);
      const replica = view?.ok === true ? view.value.replicas[0] : undefined;
      if (end === "completed") expect(replica).toMatchObject({ phase: "completed", node: holder.id });
      else expect(replica?.message).toContain("may have run there");
      // A user's restart request does start it again.
      expect(await world.settle(witness.deployments.restart(key, { requestId: "r2" }), 10_000)).toMatchObject(
        {
          ok: true,
        },
      );
      expect(await world.until(() => starts.length === 2, 10_000)).toBe(true);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

test.each(seeds(1, 3))(
  "seed %d: a run-once replica is not rerun when its node leaves and returns without it",
  async (seed) => {
    const starts: string[] = [];
    const trace = (line: string): void => {
      if (/info replica admitted .*promise/.test(line)) starts.push(line);
    };
    const world = new World({ seed, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults, trace });
    try {
      await world.boot();
      const spec = { ...key, replicas: 1, template: { ...templateOf("job", 1), restart: "never" as const } };
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      await world.settle(founder.deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
      expect(await world.until(() => world.running().length === 1, 5_000)).toBe(true);
      const holder = defined(world.running()[0], "the replica").node;
      const witness = defined(world.live.find((node) => node !== holder)?.agent, "another agent");
      await world.run(500);
      world.leave(holder);
      expect(await world.until(() => holder.isGone, 20_000)).toBe(true);
      holder.isGone = false;
      await world.startAgent(holder);
      await world.run(20_000);
      expect(starts).toHaveLength(1);
      const view = await world.settle(witness.deployments.inspect(key), 5_000);
      const replica = view?.ok === true ? view.value.replicas[0] : undefined;
      expect(replica).toMatchObject({
        phase: "completed",
        message: expect.stringContaining("nobody saw how"),
      });
      await world.settle(witness.deployments.restart(key, { requestId: "r2" }), 10_000);
      expect(await world.until(() => starts.length === 2, 10_000)).toBe(true);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);
