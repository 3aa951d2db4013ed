/** A ready replica whose node returns before the replacement is ready keeps running (H6). */
import { afterEach, describe, expect, test } from "bun:test";
import type { WrittenFields } from "../../src/manifest/tables/field.ts";
import { defined } from "../../src/model/assert.ts";
import { isLong } from "../../test/rounds.ts";
import { closeWorld, world } from "../storage/harness.ts";
import { keyOf, nodesOf, resultOf } from "./harness.ts";
import { probe, SlowService } from "./short-outage-harness.ts";

afterEach(closeWorld);

test("a replica keeps running after a short cut, and its replacement stops", async () => {
  const service = await SlowService.start();
  await service.cut(2_000, async () => expect(service.containers).toHaveLength(2));
  await service.expectOriginals();
});

describe.if(isLong)("the original replicas stay", () => {
  const kinds: Record<string, WrittenFields> = {
    "one replica": {},
    "six replicas": { replicas: "6" },
    "only a startup probe": { probes: { startup: { ...probe, failureThreshold: "60" } } },
    "no probe": { replicas: "2", probes: {} },
    "ordered replicas": { replicas: "3", ordinals: "ordered" },
    volumes: { replicas: "3", mounts: [{ volume: "data", target: "/data", perReplica: "true" }] },
    "a sleep policy": { scale: { min: "0", idle: "1m", sleep: "freeze" } },
  };
  for (const ms of [2_000, 8_000, 15_000]) {
    for (const [kind, fields] of Object.entries(kinds))
      test(`after a cut of ${ms} ms, with ${kind}`, async () => {
        const service = await SlowService.start(fields);
        await service.cut(ms);
        await service.expectOriginals();
      });

    test.each([2, 3, 5])(`after the leader of %d nodes was cut off for ${ms} ms`, async (nodes) => {
      const service = await SlowService.start({ replicas: `${nodes}` }, { nodes, leads: true });
      await service.cut(ms);
      await service.expectOriginals();
    });

    test(`after a cut of ${ms} ms, if the leader's agent restarts meanwhile`, async () => {
      const service = await SlowService.start({ replicas: "3" });
      await service.cut(ms, async () => {
        const { steward } = await service.view();
        const leader = defined(
          world.nodes.find(({ id }) => id === steward),
          "a leader",
        );
        world.killAgent(leader);
        await world.startAgent(leader);
      });
      await service.expectOriginals();
    });
  }

  test("after their agent was down", async () => {
    const service = await SlowService.start();
    world.killAgent(service.victim);
    expect(await world.until(() => service.containers.length === 2, 20_000)).toBe(true);
    await world.startAgent(service.victim);
    await service.expectOriginals();
  });

  test("after their agent was paused", async () => {
    const service = await SlowService.start();
    // The simulated transport of a paused agent still responds to probes.
    world.stopAgent(service.victim, 8_000);
    await service.cut(8_000, async () => expect(service.containers).toHaveLength(2));
    await service.expectOriginals();
  });

  test("if the replacement is in a crash loop", async () => {
    const service = await SlowService.start();
    service.crashes = true;
    await service.cut(4_000);
    await service.expectOriginals();
  });

  test("if the replacement's machine dies", async () => {
    const service = await SlowService.start({}, { nodes: 5 });
    await service.cut(3_000, async () => {
      const replacement = world.running().find(({ node }) => node !== service.victim);
      world.powerOff(defined(replacement, "a replacement").node);
    });
    await service.expectOriginals();
  });
});

describe.if(isLong)("the replacement stays", () => {
  const cases: Record<string, (service: SlowService) => Promise<unknown>> = {
    "the machine has rebooted": ({ victim }) => {
      world.powerOff(victim);
      return world.startAgent(victim);
    },
    "the original has exited": async ({ victim, originals }) => {
      for (const id of originals) victim.machine.end(id, 1);
    },
  };
  for (const [name, meanwhile] of Object.entries(cases))
    test.each([{ readiness: probe }, {}])(`if ${name}, with the probes %j`, async (probes) => {
      const service = await SlowService.start({ probes });
      let replacements: readonly string[] = [];
      await service.cut(3_000, async () => {
        replacements = service.containers.filter((id) => !service.originals.includes(id));
        await meanwhile(service);
        await world.run(500);
      });
      await world.run(6_000);
      expect(service.containers).toEqual(replacements);
    });
});

describe.if(isLong)("the original serves until its successor is ready", () => {
  const changes: Record<string, (service: SlowService) => Promise<unknown>> = {
    "an update": (service) => service.apply({ env: { VERSION: "2" } }),
    "a drain": ({ victim }) =>
      world.settle(
        defined(victim.agent, "an agent").fleet.availabilities.set(victim.name, "draining"),
        1_000,
      ),
  };
  for (const [name, change] of Object.entries(changes))
    for (const when of ["before", "during"])
      test.each([2_000, 8_000])(`if ${name} begins ${when} a cut of %d ms`, async (ms) => {
        const service = await SlowService.start();
        await world.run(15_000);
        const begin = (): Promise<void> => change(service).then(() => world.run(1_000));
        if (when === "before") await begin();
        await service.cut(ms, when === "during" ? begin : undefined);
        await service.expectServed(1, 40_000);
        expect(service.containers).toHaveLength(1);
        expect(service.containers).not.toEqual(service.originals);
      });

  test("if its link keeps flapping", async () => {
    const service = await SlowService.start();
    for (let flap = 0; flap < 8; flap++) {
      await service.cut(3_000);
      await service.expectServed(1, 5_000);
    }
    expect(nodesOf("web")).toHaveLength(1);
    expect(nodesOf("web")).not.toContain(service.victim.name);
  });
});

describe.if(isLong).each([2_000, 8_000])("during a cut of %d ms", (ms) => {
  test("a scale-down leaves only ready replicas", async () => {
    const service = await SlowService.start({ replicas: "3" });
    await service.cut(ms, () => service.apply({ replicas: "2" }));
    await service.expectServed(2, 6_000);
    expect(service.containers.map((id) => service.originals.includes(id))).toEqual([true, true]);
  });

  test("a deletion stops the original and its replacement", async () => {
    const service = await SlowService.start();
    await service.cut(ms, () => resultOf(service.agent.deployments.delete(keyOf("web"), { requestId: "d" })));
    expect(await world.until(() => service.containers.length === 0, 20_000)).toBe(true);
  });
});
