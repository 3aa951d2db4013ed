/** Restores of existing data: the stop of its users, and failures other than crashes. */
import { expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer, type VolumeMount } from "../../src/model/deployment/template.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import { data, key, plainSpec, type OneVolume } from "./one-volume.ts";
import { kinds, layouts, RestoredFleet } from "./restore-harness.ts";
import { plain, users } from "./shared-copies-harness.ts";
import { problemsOf } from "../../src/model/problems/diagnosis.ts";
import { isLong } from "../../test/rounds.ts";

/** The normal run has only the last variant of a scenario. */
const variants = <const T>(all: readonly T[]): T[] => all.slice(isLong ? 0 : -1);
const cause = "stopped while its data is restored";
const both = ["plain", "replicated"] as const;
const done = { stage: "done" };
const failed = (text: string) => ({ stage: "failed", problem: { message: expect.stringContaining(text) } });
const ignoresSignals = { programOf: () => ({ ...waitingProgram, ignoresSignals: true }) };
const agentOf = ({ world }: OneVolume) => defined(world.live[0]?.agent, "an agent");

async function history(fleet: OneVolume, of = key): Promise<string> {
  const query = { follow: false, sinceIndex: 0, signal: new AbortController().signal };
  const read = agentOf(fleet)
    .deployments.events(of, query)
    .then((events) => (events.ok ? Array.fromAsync(events.value) : []));
  return JSON.stringify(await fleet.world.settle(read, 5_000));
}

function jobSpec(name: string, mount: VolumeMount): DeploymentSpec {
  const job = { ...jobDefaults, tries: 1 };
  const template = singleContainer({ image: "web", mounts: [mount] }, { restart: restartOfJob(job) });
  return { ...key, name, replicas: 1, job, template };
}

const running = (fleet: OneVolume, name: string) =>
  fleet.world.running().find(({ deployment }) => deployment.endsWith(name));

test.each(variants(kinds))(
  "a restore of %s volumes stops all users gracefully, and counts no restart",
  async (kind) => {
    const specs = layouts[kind];
    await using rig = await RestoredFleet.start(specs);
    const { fleet } = rig;
    const containers = fleet.primary.machine.all();
    const promises = () =>
      fleet.world
        .running()
        .map(({ promise }) => promise)
        .toSorted();
    const before = promises();
    expect(await rig.restore("v2")).toMatchObject(done);
    expect(rig.saved()).toEqual(["v1"]);
    expect(await rig.serves(specs)).toBe("v2");
    expect(containers.map(({ signals }) => signals)).toEqual(before.map(() => [15]));
    expect(promises()).toEqual(before);
    for (const spec of specs) {
      expect(await history(fleet, spec)).toContain(cause);
      expect((await fleet.view(spec))?.replicas[0]).toMatchObject({ restarts: 0 });
    }
  },
);

test("a slow stop shows its cause, and neither rolls an update back nor needs attention", async () => {
  const [db, web] = users(plain);
  const quick = { ...db, template: { ...db.template, stopTimeoutMs: 0 } };
  const slow = { ...web, template: { ...web.template, stopTimeoutMs: 40_000 } };
  await using rig = await RestoredFleet.start([quick, slow], ignoresSignals);
  const { fleet } = rig;
  const update = { readyWithinMs: 5_000, watchMs: 60_000 };
  await fleet.apply({ ...db, update, template: { ...db.template, stopTimeoutMs: 25_000 } });
  const begun = await rig.begin("v2");
  // The container first takes its stop timeout, and then waits for `web`.
  for (const phase of ["running", "starting"]) {
    await fleet.world.run(18_000);
    const view = defined(await fleet.view(), "the view");
    expect(problemsOf(view, { nowMs: fleet.world.clock.wallMs() })).toMatchObject([
      { needs: "time", message: cause },
    ]);
    expect(view.replicas).toMatchObject([{ phase, ready: false }]);
  }
  await rig.reach(begun);
  expect(await rig.serves([db, web])).toBe("v2");
  expect((await fleet.view())?.spec.template.stopTimeoutMs).toBe(25_000);
});

test.each(variants(["cancellation", "killed agent"]))(
  "a %s during the stop restarts a replica with restart: never",
  async (fault) => {
    const spec = { ...plainSpec(), template: { ...plainSpec().template, restart: "never" as const } };
    await using rig = await RestoredFleet.start([spec], ignoresSignals);
    const { world, primary } = rig.fleet;
    const begun = await rig.begin("v2");
    await world.run(1_000);
    if (fault === "cancellation") {
      await world.settle(agentOf(rig.fleet).snapshots.cancel(begun, {}), 1_000);
      expect(await rig.reach(begun)).toMatchObject({ stage: "failed", isCancelled: true });
    } else world.killAgent(primary);
    for (const container of primary.machine.all()) primary.machine.end(container.spec.id, 0);
    if (primary.agent === undefined) await world.settle(world.startAgent(primary), 10_000);
    expect(await rig.serves([spec])).toBe("v1");
  },
);

test.each(variants(both))("a restore ends the backoff of a crash loop on %s volumes", async (kind) => {
  let program = waitingProgram;
  await using rig = await RestoredFleet.start(layouts[kind], { programOf: () => program });
  const { world, primary } = rig.fleet;
  program = { ...program, endsAfterMs: 10, exitCode: 1 };
  for (const { spec } of primary.machine.all()) primary.machine.end(spec.id, 1);
  await world.run(17_000);
  program = waitingProgram;
  expect(await rig.restore("v2", primary)).toMatchObject(done);
  await world.run(1_000);
  expect(rig.versions()).toEqual(["v2"]);
});

test.each(variants(["freeze", "stop"]))(
  "a replica that sleeps in the mode %s gets the new directory",
  async (mode) => {
    const template = singleContainer({
      image: "web",
      mounts: [data],
      ports: [{ container: 80, protocol: "tcp" }],
    });
    const spec = { ...plainSpec(), template, sleep: { mode, idleMs: 5_000, waitMs: 40_000 } };
    await using rig = await RestoredFleet.start([spec]);
    const { world, primary } = rig.fleet;
    await rig.fleet.shows("asleep");
    await world.run(1_000);
    expect(await rig.restore("v2", primary)).toMatchObject(done);
    expect(await rig.serves([spec])).toBe("v2");
    await rig.fleet.shows("asleep");
  },
);

test.each(
  variants([
    ["plain shared", plain],
    ["replicated", { ...data, from: "db" }],
  ]),
)("a restore of %s volumes waits for an active run, and a new run waits for it", async (kind, mount) => {
  await using rig = await RestoredFleet.start(layouts[kind]);
  const { fleet } = rig;
  await fleet.declare(jobSpec("early", mount));
  await fleet.until("the run", () => running(fleet, "early") !== undefined);
  const early = defined(fleet.primary.machine.all().at(-1), "the run's container");
  expect((await rig.restore("v2")).problem?.next).toContain("muster runs end default/early");
  const begun = await rig.begin("v3");
  expect(await rig.reach(begun, "waiting")).toMatchObject({ stage: "waiting" });
  await fleet.declare(jobSpec("late", mount));
  await fleet.world.run(20_000);
  expect([running(fleet, "late"), early.signals, rig.versions()]).toEqual([undefined, undefined, ["v1"]]);
  fleet.primary.machine.end(early.spec.id, 0);
  expect(await rig.reach(begun)).toMatchObject(done);
  await fleet.until("the only try of the new run", () => running(fleet, "late") !== undefined);
  expect(rig.versions()).toEqual(["v3"]);
  await rig.isClean();
});

test("a stopped deployment is restored, including a volume that does not exist yet", async () => {
  await using rig = await RestoredFleet.start([plainSpec()]);
  const { fleet } = rig;
  const { primary } = fleet;
  await fleet.declare({ ...layouts.plain[0], replicas: 0 });
  await fleet.world.run(3_000);
  expect(await rig.restore("v2", primary)).toMatchObject(done);
  await fleet.declare(layouts.plain[0]);
  expect(await rig.serves(layouts.plain)).toBe("v2");
});

test("a restore through the symlink of a volume that became shared stops the other users too", async () => {
  await using rig = await RestoredFleet.start([plainSpec()]);
  const [db, web] = users(plain);
  await rig.fleet.apply(db);
  await rig.fleet.declare(web);
  await rig.fleet.apply(plainSpec());
  expect(await rig.serves([db, web])).toBe("v1");
  expect(await rig.restore("v2")).toMatchObject(done);
  expect(await rig.serves([db, web])).toBe("v2");
});

test("staging leaves room for the application, also if the application writes meanwhile", async () => {
  await using rig = await RestoredFleet.start(layouts.replicated);
  const { primary } = rig.fleet;
  const mount = defined([...primary.disks.mounts.values()][0], "the mount");
  mount.sizeBytes = 100_000;
  expect(await rig.begin("v2", primary, 46_000).catch(String)).toContain("lacks");
  const begun = await rig.reach(await rig.begin("v2", primary, 30_000), "staging");
  await rig.fleet.world.run(100);
  void mount.write("data/v1", "x".repeat(65_000));
  expect(await rig.reach(begun)).toMatchObject(failed("beside the present data; the data is unchanged"));
  expect([rig.versions(), mount.image.filesOf(".snapshots").size]).toEqual([["v1"], 0]);
});

test.each(variants(both))(
  "the users of %s volumes wait while the result of a swap is unknown",
  async (kind) => {
    await using rig = await RestoredFleet.start(layouts[kind]);
    rig.failing.add("swap");
    expect(await rig.restore("v2")).toMatchObject(failed("the data is unchanged"));
    expect(await rig.serves(layouts[kind])).toBe("v1");
    const { world, primary } = rig.fleet;
    rig.failing.add("recover");
    expect(await rig.restore("v2")).toMatchObject(failed("all old or all restored"));
    await world.run(5_000);
    expect(rig.versions()).toEqual([]);
    world.killAgent(primary);
    await world.settle(world.startAgent(primary), 10_000);
    await rig.fleet.shows("Input/output error");
    expect(rig.versions()).toEqual([]);
    rig.failing.clear();
    expect(await rig.serves(layouts[kind])).toBe("v1");
    await rig.isClean();
  },
);

test.each(variants(["free space", "a failover", "the removal of copies"]))(
  "replaced data that did not fit on the disk becomes a snapshot after %s",
  async (event) => {
    await using rig = await RestoredFleet.start(layouts.replicated);
    const { fleet } = rig;
    const { volumes } = fleet.primary;
    const begun = await rig.reach(await rig.begin("v2"), "swapping");
    volumes.capacityBytes = 0;
    expect(await rig.reach(begun)).toMatchObject({ ...done, notes: [expect.stringContaining("no room")] });
    expect([await rig.serves(layouts.replicated), rig.saved()]).toEqual(["v2", []]);
    if (event === "a failover") await fleet.failOver();
    if (event === "the removal of copies") {
      await fleet.declare(layouts.plain[0]);
      await fleet.shows("no room");
    }
    volumes.capacityBytes = 2 ** 40;
    await fleet.until("the snapshot", () => rig.saved().includes("v1") && fleet.replica !== undefined);
    await rig.isClean();
    expect(rig.versions()).toEqual(["v2"]);
  },
);

test.each(variants(["secondary", "primary"]))(
  "a restore ends if the %s's disk hangs during the swap",
  async (role) => {
    await using rig = await RestoredFleet.start(layouts.replicated);
    const { disks } = rig.fleet[role];
    const begun = await rig.reach(await rig.begin("v2"), "swapping");
    await rig.fleet.world.run(10);
    disks.isDiskHung = true;
    expect(await rig.reach(begun)).toMatchObject(
      role === "primary" ? failed("all old or all restored") : done,
    );
    await rig.fleet.until("the snapshot", () => rig.saved().includes("v1"), 180_000);
    disks.isDiskHung = false;
    expect(await rig.serves(layouts.replicated)).toBe("v2");
  },
);

test("a snapshot refuses an image with an unfinished restore, whose volumes may be half swapped", async () => {
  await using rig = await RestoredFleet.start(layouts.replicated);
  rig.failing.add("copyOut");
  await rig.restore("v2");
  const begun = await rig.fleet.world.settle(agentOf(rig.fleet).snapshots.take({ of: key }, {}), 5_000);
  expect(await rig.reach(defined(begun, "the operation"))).toMatchObject(failed("unfinished restore"));
});
