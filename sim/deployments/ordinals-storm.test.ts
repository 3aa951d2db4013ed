/** Random changes and faults leave no deployment stuck, whatever its order, budget and update strategy. */
import { afterEach, describe, expect, test } from "bun:test";
import { isLong, seeds } from "../../test/rounds.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, closeWorld, world } from "../storage/harness.ts";
import { Members } from "./members-harness.ts";

afterEach(closeWorld);

const ordered = { ordinals: "ordered", disruption: { maxUnavailable: "1" } };
const mounts = [{ volume: "data", target: "/data", perReplica: "true" }];

describe.if(isLong).each([
  ["ordered replicas", ordered],
  ["replicated volumes", { ...ordered, mounts, copies: "2", storage: "64Mi" }],
  ["a shared budget", { ...ordered, disruption: { maxUnavailable: "1", with: ["absent"] } }],
  ["a partition", { ...ordered, update: { partition: "2" } }],
  ["recreate", { disruption: ordered.disruption, update: { strategy: "recreate" } }],
])("with %s", (name, fields) => {
  test.each(seeds(1, 2))("an update, a drain and a deletion finish (seed %d)", async (seed) => {
    const fleet = await Members.boot(seed, 5);
    let draws = 0;
    const below = (end: number) => Number(Bun.hash(`${name} ${seed} ${draws++}`) % BigInt(end));
    const steps = [
      () => fleet.apply(below(5), fields, "abc"[below(3)]),
      () => fleet.apply(3, fields, "abc"[below(3)]),
      () => fleet.replace(below(3)),
      () => fleet.drain(world.node(5)),
      () => fleet.restartLeader().then(() => fleet.run(5_000)),
      async () => {
        const failing = `db-${below(4)}`;
        fleet.isHealthy = (member) => member !== failing;
      },
      async () => {
        const node = world.node(2 + below(4));
        world.powerOff(node);
        await fleet.run(20_000);
        await world.settle(world.startAgent(node), 5_000);
        await fleet.run(5_000);
      },
    ];
    await fleet.start(3, fields);
    for (let step = 0; step < 10; step++) {
      await steps[below(steps.length)]?.();
      await fleet.run(below(5_000));
    }
    fleet.isHealthy = () => true;
    await fleet.apply(3, fields, "d");
    await fleet.drain(world.node(5));
    await fleet.until(() => (name === "a partition" ? /^..d$/ : /^ddd$/).test(fleet.versions));
    await fleet.until(() => fleet.ready.filter(({ node }) => node !== world.node(5)).length === 3);
    expect(fleet.all).toHaveLength(3);
    await resultOf(agent().deployments.delete(keyOf("db"), fleet.options));
    await fleet.until(() => fleet.all.length === 0);
  });
});
