/** A shared volume becomes replicated, and plain again. */
import { expect, test } from "bun:test";
import type { DeploymentSpec, ContainerTemplate } from "../../src/model/deployment/spec.ts";
import { exportingHolderSpec } from "../../src/model/storage/volume-holder.ts";
import { pause } from "../../src/ports/clock.ts";
import { key, OneVolume, withDiskHook } from "./one-volume.ts";
import {
  checkMounted,
  held,
  isRedundant,
  plain,
  runningUsers,
  startShared,
  users,
  usersRun,
  volume,
  group,
} from "./shared-copies-harness.ts";
import { mainContainer, singleContainer } from "../../src/model/deployment/template.ts";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { defined } from "../../src/model/assert.ts";
import { undeclaredVersion } from "../../src/model/deployment/update-order.ts";
import { copyOn } from "./copy-commands.ts";

const replicated = [volume(), ...users(held())];
const exported = [exportingHolderSpec("data", { namespace: key.namespace }), ...users(plain)];

/** Returns the time until all users have been replaced. */
async function convert(
  fleet: OneVolume,
  specs: readonly DeploymentSpec[],
  limitMs?: number,
): Promise<number> {
  const before = runningUsers(fleet).map(({ promise }) => promise);
  for (const spec of specs) await fleet.declare(spec);
  const isOver = () => runningUsers(fleet).filter(({ promise }) => !before.includes(promise)).length === 3;
  return fleet.until("new replicas", isOver, limitMs);
}

test.each(["first", "last"])(
  "the data survives both conversions if the volume is declared %s",
  async (order) => {
    const inOrder = (specs: readonly DeploymentSpec[]) => (order === "first" ? specs : specs.toReversed());
    await using fleet = await startShared(users(plain), { nodes: 4 });
    fleet.world.afterEvent = () => checkMounted(fleet);
    expect(await convert(fleet, inOrder(replicated))).toBeLessThan(6_000);
    await isRedundant(fleet, replicated);
    await fleet.write("second");
    expect(await fleet.failOver()).toEqual(["first", "second"]);
    await usersRun(fleet);
    expect(await convert(fleet, inOrder(exported))).toBeLessThan(6_000);
    expect(fleet.files()).toEqual(["first", "second"]);
    await fleet.until("the end of the holder", () => fleet.world.running().length === 3);
    expect(fleet.primary.disks.mounts.size).toBe(0);

    await fleet.write("third");
    await fleet.world.run(5_000);
    await convert(fleet, inOrder(replicated));
    expect(fleet.files()).toEqual(["first", "second", "third"]);
  },
);

test("a slow import rolls no user back", async () => {
  const slow = withDiskHook("create", ({ clock }, [, { conversion }]) =>
    pause(clock, conversion === undefined ? 0 : 60_000),
  );
  await using fleet = await startShared(users(plain), slow);
  const impatient = users(held()).map((spec) => ({ ...spec, update: { readyWithinMs: 10_000 } }));
  await convert(fleet, [volume(), ...impatient], 90_000);
  expect(fleet.files()).toEqual(["first"]);
});

test("after a failed import, the users return to the plain volume", async () => {
  const failing = withDiskHook("create", () => Promise.reject(new Error("no inodes")));
  await using fleet = await startShared(users(plain), failing);
  await convert(fleet, replicated, 120_000);
  expect(fleet.files()).toEqual(["first"]);
  await fleet.shows("no inodes");
});

test("all users keep running while one of them still declares the plain volume", async () => {
  await using fleet = await startShared(users(plain));
  const promises = () => runningUsers(fleet).map(({ promise }) => promise);
  const before = promises();
  for (const spec of replicated.slice(0, 2)) await fleet.declare(spec);
  await fleet.shows("default/web still mounts data as a plain volume", volume());
  await fleet.world.run(20_000);
  expect(promises()).toEqual(before);
});

test("a version with the plain mount gets no empty volume", async () => {
  await using fleet = await startShared();
  await fleet.declare(users(plain)[0]);
  await fleet.shows("volume data is replicated");
  expect(fleet.files()).toEqual(["first"]);
});

test("a volume does not start empty beside a deployment's replicated volume of the same name", async () => {
  await using fleet = await OneVolume.start();
  await fleet.declare(volume());
  await fleet.shows("belongs to default/db", volume());
  expect(fleet.world.running()).toHaveLength(1);
});

test.each([
  ["replicated", replicated],
  ["plain", exported],
])("a deleted application finds its data again as a %s volume", async (_, specs) => {
  await using fleet = await startShared();
  for (const { namespace, name } of replicated.toReversed())
    await fleet.request((agent, options) => agent.deployments.delete({ namespace, name }, options));
  await fleet.world.run(10_000);
  await convert(fleet, specs);
  expect(fleet.files()).toEqual(["first"]);
});

function withWeb(
  specs: readonly DeploymentSpec[],
  fields: Partial<ContainerTemplate>,
): readonly DeploymentSpec[] {
  return specs.map((spec) =>
    spec.name === "web"
      ? { ...spec, template: singleContainer({ ...mainContainer(spec.template), ...fields }) }
      : spec,
  );
}

test.each([
  ["replicated", users(plain), replicated],
  ["plain", replicated, exported],
])("a version that crashes is rolled back onto the volume that has become %s", async (_, before, after) => {
  const programOf = (args: readonly string[]) =>
    args.includes("crash") ? { ...waitingProgram, endsAfterMs: 10, exitCode: 1 } : waitingProgram;
  await using fleet = await startShared(before, { programOf });
  for (const spec of withWeb(after, { command: ["crash"] })) await fleet.declare(spec);
  await fleet.world.run(60_000);
  const web = await fleet.view({ ...key, name: "web" });
  expect<unknown>(web?.spec.template).toEqual({ ...after.at(-1)?.template, reach: [] });
  expect(web?.replicas.map(({ ready }) => ready)).toEqual([true, true]);
});

test.each([
  ["an import", users(plain), replicated],
  ["an export", replicated, exported],
])("%s stops no user while a new version cannot start", async (_, from, to) => {
  await using fleet = await startShared(from);
  const before = runningUsers(fleet).map(({ promise }) => promise);
  for (const spec of withWeb(to, { image: "missing", pull: "never" })) await fleet.declare(spec);
  await fleet.world.run(30_000);
  expect(runningUsers(fleet).map(({ promise }) => promise)).toEqual(before);
  await convert(fleet, to);
});

test.each([
  ["replicated", users(plain), replicated],
  ["plain", replicated, exported],
  ["plain, beside one that the update drops", group(), [volume("logs"), ...exported]],
])("a user whose update is held runs on the volume that has become %s", async (_, before, after) => {
  await using fleet = await startShared(before);
  const web = { ...defined(after.at(-1), "web"), after: { "default/migrate": "ended" } } as const;
  const afterVersions = { "default/migrate": undeclaredVersion };
  await fleet.request((agent, options) =>
    agent.deployments.declare(web, { ...options, createOnly: false, afterVersions }),
  );
  await convert(fleet, after.slice(0, -1));
  expect((await fleet.view(web))?.heldUpdate).toBeDefined();
});

test("a volume keeps its size while its export waits", async () => {
  const storageBytes = 64 * 2 ** 20;
  await using fleet = await startShared([volume("data", { storageBytes }), ...users(held())]);
  await fleet.declare(defined(exported[0], "the holder"));
  await fleet.world.run(20_000);
  expect(copyOn(fleet.primary).sizeBytes).toBe(storageBytes);
});
