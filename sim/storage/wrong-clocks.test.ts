/** The expiry of old copies and of crash output, and the comparison of copies, under wrong wall clocks. */
import { expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { MemoryCopier } from "../../src/adapters/volumes/memory-copier.ts";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { copiesOf, rolesOf } from "./copy-commands.ts";
import { agent, bootWorld, closeWorld, world as lone } from "./harness.ts";
import { key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";

const [minuteMs, dayMs, yearMs] = [60_000, 86_400_000, 365 * 86_400_000];

test("a moved volume's old copy stays for a week of running time, whatever the clock says", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const { world, primary: from } = fleet;
  const to = defined(
    world.nodes.find((one) => one !== from),
    "another node",
  );
  await fleet.request((agent) => agent.moves.begin({ ...key, to: to.name }, {}));
  await world.run(10_000);
  const counts: (number | undefined)[] = [];
  for (const skewMs of [yearMs, -yearMs]) {
    world.killAgent(from);
    from.skewMs = skewMs;
    await world.startAgent(from);
    await world.run(2_000);
    world.skip(4 * dayMs);
    await world.run(5_000);
    const copier = new MemoryCopier({ volumes: from.volumes, clock: world.clock });
    counts.push((await world.settle(copier.oldCopies(), 1_000))?.length);
  }
  expect(counts).toEqual([1, 0]);
});

test("a comparison dated a year ahead does not postpone the next one, also after a restart", async () => {
  await using fleet = await OneVolume.start({ ...replicatedSpec(), verifyEveryMs: minuteMs });
  const { world } = fleet;
  const [primary] = rolesOf(fleet);
  const endedMs = async () => (await copiesOf(fleet)).verification?.endedMs;
  for (const node of world.nodes) node.skewMs = yearMs;
  await world.run(5_000);
  expect(await endedMs()).toBeUndefined();
  await fleet.until("the first result", async () => (await endedMs()) !== undefined);
  for (const node of world.nodes) node.skewMs = 0;
  await world.run(10_000);
  // During a mount, the interval does not depend on any wall clock.
  expect(await endedMs()).toBeGreaterThan(world.clock.wallMs());
  world.killAgent(primary);
  await world.startAgent(primary);
  await world.run(20_000);
  expect(await endedMs()).toBeLessThan(world.clock.wallMs());
});

test("crash output stays for a week of running time, whatever the clock says", async () => {
  const output = [{ stream: "stderr", text: "panic" }] as const;
  const programOf = () => ({ ...waitingProgram, output, endsAfterMs: 100, exitCode: 1 });
  await bootWorld({ seed: 1, nodes: 1, programOf });
  try {
    const spec = {
      ...key,
      replicas: 1,
      template: { ...singleContainer({ image: "web" }), restart: "never" },
    } as const;
    await lone.settle(agent().deployments.declare(spec, { requestId: "1", createOnly: false }), 10_000);
    await lone.run(5_000);
    const counts: number[] = [];
    // The first sweep cannot date the output, so the week starts there.
    for (const skewMs of [yearMs, yearMs, -yearMs]) {
      lone.node(1).skewMs = skewMs;
      lone.skip(4 * dayMs);
      await lone.run(5_000);
      counts.push(lone.node(1).disk.records.get("last-words")?.size ?? 0);
    }
    expect(counts).toEqual([1, 1, 0]);
  } finally {
    await closeWorld();
  }
});
