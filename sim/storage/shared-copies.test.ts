/** Replicated volumes that several replicas and deployments share. */
import { expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { defined } from "../../src/model/assert.ts";
import { containerResourcesDefault, singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import { timeShutdown } from "../fleet/reboot-harness.ts";
import type { SimulatedNode } from "../world/world.ts";
import { rolesOf } from "./copy-commands.ts";
import { OneVolume } from "./one-volume.ts";
import {
  checkMounted,
  cutOff,
  group,
  held,
  isRedundant,
  runningUsers,
  startShared,
  users,
  usersRun,
  volume,
} from "./shared-copies-harness.ts";

const fast = { failover: "fast" } as const;
const [db, web] = users(held());

function move(fleet: OneVolume, to: SimulatedNode): Promise<void> {
  const { namespace, name } = volume();
  return fleet.request((agent) => agent.moves.begin({ namespace, name, to: to.name }, {}));
}

test.each([
  ["one volume", [volume("data", fast), db, web], {}],
  ["two volumes", group(fast), { nodes: 5 }],
  ["a partial view", [volume("data", fast), db, web], { nodes: 14, viewSize: 4 }],
])("with %s, the users start right after the volume's failover", async (_, specs, options) => {
  await using fleet = await startShared(specs, options);
  const [primary, secondary] = rolesOf(fleet);
  fleet.world.powerOff(primary);
  await fleet.until("the mount", () => secondary.disks.mounts.size > 0);
  expect(await usersRun(fleet, secondary)).toBeLessThan("viewSize" in options ? 4_000 : 1_000);
  expect(fleet.files()).toEqual(["first"]);
});

test.each(["is cut off", "has no agent"])(
  "without fast, the users on a machine that %s end before their successors start",
  async (fault) => {
    const programOf = (args: readonly string[]) => ({
      ...waitingProgram,
      ignoresSignals: !args.includes("internal-pause"),
    });
    const slow = users(held()).map((spec) => ({
      ...spec,
      template: { ...spec.template, stopTimeoutMs: 60_000 },
    }));
    await using fleet = await startShared([volume(), ...slow], { programOf });
    const [primary, secondary] = rolesOf(fleet);
    if (fault === "is cut off") cutOff(fleet, primary);
    else fleet.world.killAgent(primary);
    await fleet.until("a successor", () => runningUsers(fleet).some(({ node }) => node === secondary));
    expect(runningUsers(fleet).filter(({ node }) => node === primary)).toHaveLength(0);
  },
);

test("a short cut and an agent restart stop no user", async () => {
  await using fleet = await startShared();
  const { primary, world } = fleet;
  const containers = () => primary.machine.all().map(({ spec, status }) => [spec.id, status.phase]);
  const before = containers();
  cutOff(fleet, primary);
  await world.run(2_500);
  world.net.healAll();
  await world.run(15_000);
  await world.settle(world.stopForRestart(primary), 20_000);
  await world.run(30_000);
  await world.startAgent(primary);
  await world.run(15_000);
  expect(containers()).toEqual(before);
});

test.each(["a move", "a drain", "a shutdown"])(
  "%s gives the users their stop signal before the unmount",
  async (kind) => {
    await using fleet = await startShared(group());
    const { world } = fleet;
    const [primary, secondary] = rolesOf(fleet);
    const containers = primary.machine.all();
    world.afterEvent = () => checkMounted(fleet);
    if (kind === "a move") await move(fleet, secondary);
    else if (kind === "a drain")
      await fleet.request((agent) => agent.fleet.availabilities.set(primary.name, "draining"));
    else expect(await timeShutdown(world, primary)).toBeLessThan(10_000);
    expect(await usersRun(fleet, secondary)).toBeLessThan(4_000);
    expect(containers.map(({ signals }) => signals)).toEqual(containers.map(() => [15]));
    expect(fleet.files()).toEqual(["first"]);
  },
);

test("an update replaces one replica at a time, and keeps the mount and the other users", async () => {
  await using fleet = await startShared();
  const before = runningUsers(fleet).map(({ promise }) => promise);
  const [mount] = fleet.primary.disks.mounts.values();
  const counts = new Set<number>();
  fleet.world.afterEvent = () => void counts.add(runningUsers(fleet).length);
  await fleet.request((agent) => agent.fleet.availabilities.set(fleet.primary.name, "cordoned"));
  await fleet.declare({ ...web, template: { ...web.template, labels: { version: "2" } } });
  await fleet.until(
    "the update",
    () => runningUsers(fleet).filter(({ promise }) => !before.includes(promise)).length === 2,
  );
  expect(counts).toEqual(new Set([2, 3]));
  expect(before).toContain(defined(fleet.replica, "db").promise);
  expect(fleet.primary.disks.mounts.values().next().value === mount).toBe(true);
});

test("the secondary keeps the images of the users", async () => {
  await using fleet = await startShared();
  const { images } = defined(fleet.secondary.agent, "an agent");
  await fleet.world.run(2_000);
  await fleet.world.settle(images.prune({ all: true }), 5_000);
  expect(JSON.stringify(await fleet.world.settle(images.list(), 5_000))).toContain("web");
});

test("both copies avoid the machines that lack room for the users", async () => {
  const memoryBytes = 2 ** 30;
  await using fleet = await OneVolume.empty({
    nodes: 5,
    capacity: { cpuMillis: 4_000, memoryBytes: 1.5 * memoryBytes },
  });
  const template = singleContainer({
    image: "web",
    resources: { ...containerResourcesDefault, memoryBytes },
  });
  await fleet.declare({ ...web, name: "large", replicas: 3, template });
  await fleet.until("the large replicas", () => fleet.world.running().length === 3);
  const full = fleet.world.running().map(({ node }) => node);
  const spec = volume("data", { holder: { userResources: { cpuMillis: 0, memoryBytes } } });
  await fleet.declare(spec);
  await isRedundant(fleet, [spec]);
  expect(full.map(({ disks }) => disks.copies.size)).toEqual([0, 0, 0]);
  await fleet.declare({ ...web, name: "large", replicas: 5, template });
  await fleet.world.run(60_000);
  await fleet.shows("not enough memory", spec);
});

test("a job's run continues beside the volume after a move", async () => {
  const job = { ...jobDefaults, tries: 2 };
  await using fleet = await startShared();
  const [primary, secondary] = rolesOf(fleet);
  const runsOn = (on: SimulatedNode) => () =>
    fleet.world.running().some(({ deployment, node }) => deployment.endsWith("backup") && node === on);
  await fleet.declare({
    ...db,
    name: "backup",
    job,
    template: { ...db.template, restart: restartOfJob(job) },
  });
  await fleet.until("the run", runsOn(primary));
  await move(fleet, secondary);
  await fleet.until("the next try", runsOn(secondary));
  expect(runsOn(primary)()).toBe(false);
});

test.each(["a move", "a drain"])(
  "after %s, a user that never restarts has ended, and does not run again",
  async (kind) => {
    const once = { ...db, name: "once", template: { ...db.template, restart: "never" as const } };
    await using fleet = await startShared([volume(), db, web, once]);
    const [primary, secondary] = rolesOf(fleet);
    await fleet.until("the run", async () => (await fleet.view(once))?.running === 1);
    if (kind === "a move") await move(fleet, secondary);
    else await fleet.request((agent) => agent.fleet.availabilities.set(primary.name, "draining"));
    await usersRun(fleet, secondary);
    await fleet.world.run(5_000);
    expect((await fleet.view(once))?.replicas).toMatchObject([
      { nodeName: primary.name, phase: "completed" },
    ]);
  },
);

test("a volume and an ordinary deployment cannot replace each other, and a volume runs no command", async () => {
  const ordinary = (name: string) => ({
    ...users()[0],
    name: volume(name).name,
    guarantee: "exclusive" as const,
  });
  await using fleet = await startShared([volume(), db, web, ordinary("other")]);
  const { deployments, containers } = defined(fleet.primary.agent, "an agent");
  const refused = { ok: false, error: { code: "conflict" } };
  for (const spec of [ordinary("data"), volume("other")]) {
    const response = deployments.declare(spec, { requestId: spec.name, createOnly: false });
    expect(await fleet.world.settle(response, 10_000)).toMatchObject(refused);
  }
  const session = containers.exec(volume(), {}, { args: ["true"], env: [] });
  expect(await fleet.world.settle(session, 10_000)).toMatchObject(refused);
});

test("a new group starts on the same two machines, and moves to a third with one restart", async () => {
  await using fleet = await startShared(group(), { nodes: 6 });
  const [, , third] = rolesOf(fleet);
  expect(fleet.resyncs).toEqual(["full", "full"]);
  const seen = new Set<string>();
  fleet.world.afterEvent = () => runningUsers(fleet).forEach(({ promise }) => seen.add(promise));
  await move(fleet, third);
  await usersRun(fleet, third);
  await isRedundant(fleet, group());
  expect(seen.size).toBe(6);
});

test.each(["data", "logs"])("a group follows its volume %s, whose image was deleted", async (name) => {
  await using fleet = await startShared(group());
  const [primary, secondary] = rolesOf(fleet);
  for (const { metadata, image } of primary.disks.copies.values())
    if (metadata.volumes.includes(name)) image.file = "deleted";
  primary.disks.capacityBytes = 0;
  await usersRun(fleet, secondary);
  expect(fleet.files()).toEqual(["first"]);
});

test("a group replaces a lost secondary with the same machine", async () => {
  await using fleet = await startShared(group(), { nodes: 6 });
  const before = fleet.replica?.promise;
  fleet.world.destroy(fleet.secondary);
  await fleet.world.run(5 * 60_000);
  await isRedundant(fleet, group());
  expect(fleet.replica?.promise).toBe(before);
});

test("a volume starts and stays on the only machine with its users' host path, and still has two copies", async () => {
  await using fleet = await OneVolume.empty({ nodes: 5 });
  const only = fleet.world.node(3);
  for (const node of fleet.world.nodes) if (node !== only) node.volumes.absent.add("/srv");
  const spec = volume("data", { holder: { userPaths: ["/srv"] } });
  for (const one of [spec, db, web]) await fleet.declare(one);
  await isRedundant(fleet, [spec]);
  await usersRun(fleet, only);
  await fleet.request((agent) => agent.fleet.availabilities.set(only.name, "draining"));
  await fleet.world.run(30_000);
  expect(await usersRun(fleet, only)).toBe(0);
  expect(fleet.resyncs).toEqual(["full"]);
});

test("the users follow a group whose disk hangs, also while they mount one of its volumes again", async () => {
  await using fleet = await startShared(group());
  const [primary, secondary] = rolesOf(fleet);
  primary.disks.isDiskHung = true;
  await usersRun(fleet, secondary, 30_000);
  expect(fleet.files()).toEqual(["first"]);
});
