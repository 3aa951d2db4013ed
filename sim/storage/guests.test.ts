/** Jobs and one-off runs that mount the replicated volume of a running primary. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import type { SimulatedNode } from "../world/world.ts";
import { data, key, OneVolume, replicatedSpec } from "./one-volume.ts";

const backupKey = { ...key, name: "backup" };
const job = { ...jobDefaults, tries: 5 };
const backup: DeploymentSpec = {
  ...backupKey,
  replicas: 1,
  job,
  template: singleContainer(
    { image: "web", mounts: [{ ...data, from: "db" }] },
    { restart: restartOfJob(job) },
  ),
};
const oneOff: DeploymentSpec = {
  ...backupKey,
  replicas: 1,
  template: singleContainer({ image: "web", mounts: [data] }, { restart: "never", oneOff: { from: "db" } }),
};

function guestOf({ world }: OneVolume) {
  return world.running().find(({ deployment }) => deployment.endsWith("backup"));
}

function runsOn(fleet: OneVolume, node: SimulatedNode): Promise<number> {
  return fleet.until(`the guest on ${node.name}`, () => guestOf(fleet)?.node === node, 180_000);
}

/** Returns the host directory of `/data` for each container that has not exited. */
function sourcesOn({ machine }: SimulatedNode): readonly string[] {
  return machine
    .all()
    .filter(({ status }) => status.phase === "running" || status.phase === "created")
    .flatMap(({ spec }) => spec.mounts ?? [])
    .flatMap((mount) => (mount.kind === "bind" && mount.target === data.target ? mount.source : []));
}

async function inspectGuest({ world }: OneVolume): Promise<string> {
  const { deployments } = defined(world.live[0]?.agent, "an agent");
  return JSON.stringify((await world.settle(deployments.inspect(backupKey), 5_000)) ?? {});
}

function shows(fleet: OneVolume, text: string): Promise<number> {
  return fleet.until(text, async () => (await inspectGuest(fleet)).includes(text));
}

test.each(["job", "one-off run"])("a %s uses the primary's directory", async (kind) => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 8 });
  await fleet.declare(kind === "job" ? backup : oneOff);
  await fleet.until("a second container", () => sourcesOn(fleet.primary).length === 2);
  expect(new Set(sourcesOn(fleet.primary)).size).toBe(1);
});

test("a job outlives an agent restart, ends before the unmount, and follows the primary", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary, world } = fleet;
  await fleet.declare(backup);
  await runsOn(fleet, primary);
  const containers = () => primary.machine.all().map(({ spec, status }) => [spec.id, status.phase]);
  const before = containers();
  world.killAgent(primary);
  await world.settle(world.startAgent(primary), 10_000);
  await world.run(15_000);
  expect(containers()).toEqual(before);

  await fleet.request((agent) => agent.moves.begin({ ...key, to: secondary.name }, {}));
  const hasMoved = () => {
    for (const source of sourcesOn(primary)) expect(primary.disks.volumeAt(source)).toBeDefined();
    return fleet.replica?.node === secondary;
  };
  expect(await world.until(hasMoved, 60_000, 2)).toBe(true);
  expect(fleet.resyncs).toEqual(["full", "incremental"]);
  await runsOn(fleet, secondary);

  await fleet.failOver();
  await fleet.request((agent) => agent.fleet.confirmOff());
  await runsOn(fleet, primary);
});

test("during a failover, a job waits for the owner instead of the lost machine", async () => {
  await using fleet = await OneVolume.start();
  await fleet.declare(backup);
  await runsOn(fleet, fleet.primary);
  fleet.world.powerOff(fleet.primary);
  await fleet.request((agent) => agent.fleet.confirmOff());
  await shows(fleet, "does not run db");
  expect(await inspectGuest(fleet)).not.toContain("where it ran");
});

test("while the owner is stopped, a job waits and a one-off run is refused", async () => {
  await using fleet = await OneVolume.start();
  await fleet.declare({ ...replicatedSpec(), replicas: 0 });
  await fleet.until("the end of the replica", () => fleet.replica === undefined);
  expect(await fleet.declare(oneOff).catch(String)).toContain("only while replica 0 runs");
  await fleet.declare(backup);
  await shows(fleet, "does not run db with copies: 2 and a volume data");
  await fleet.apply(replicatedSpec());
  await runsOn(fleet, fleet.primary);
});

test("a job that editors can change does not get the volume of a privileged deployment", async () => {
  const template = singleContainer({ image: "web", mounts: [data], privileged: true }, { copies: 2 });
  await using fleet = await OneVolume.start({ ...replicatedSpec(), template });
  await fleet.request((agent) =>
    agent.access.add({ name: "editor", role: "editor", namespaces: ["default"] }, { by: "root" }),
  );
  await fleet.declare(backup);
  await shows(fleet, "db has host access");
  expect(sourcesOn(fleet.primary)).toHaveLength(1);
});
