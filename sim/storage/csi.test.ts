import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { CsiError } from "../../src/ports/csi.ts";
import { CsiFleet, db, dbSpec, deleteDb, driverSpec, remove, started } from "./csi-harness.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";

const listed = async (fleet: CsiFleet) => (await fleet.call((agent) => agent.volumes.listAll())).csi;

test("a replica waits for its driver, and says so", async () => {
  await using fleet = new CsiFleet(1);
  await fleet.world.boot();
  await fleet.declare(dbSpec());
  await fleet.world.run(70_000);
  expect(await fleet.status()).toContain("3 nodes: the CSI driver disks does not run on the node");
  await fleet.declare(driverSpec(true));
  await fleet.world.run(7_000);
  expect(fleet.holders.length).toBe(1);
});

test("with fencing, a volume follows a power loss within 20 s", async () => {
  await using fleet = await started(true);
  const first = await fleet.holder();
  const lostAt = fleet.world.clock.now();
  fleet.powerOff(first);
  const { name } = await fleet.holder();
  expect(fleet.world.clock.now() - lostAt).toBeLessThan(20_000);
  expect(await listed(fleet)).toMatchObject([{ ...db, volume: "data", attachedTo: [name] }]);
  expect(fleet.storage.state).toMatchObject({ violations: [], fenced: [first.name] });
});

test("the new holder detaches again if the attach of a dead machine completes late", async () => {
  await using fleet = new CsiFleet(1);
  await fleet.boot({ fences: true });
  let late: string | undefined;
  fleet.onCall = (node, call, when) => {
    if (call === "attach" && late === undefined) {
      late = node.name;
      fleet.powerOff(node);
    }
    if (call !== "detach" || when !== "after") return;
    fleet.onCall = () => {};
    fleet.storage.attach(Object.keys(fleet.storage.state.volumes).join(), defined(late, "a node"));
  };
  await fleet.declare(dbSpec());
  const { name } = await fleet.holder();
  expect(fleet.attached).toEqual([[name]]);
  expect(fleet.storage.state.violations).toEqual([`second attachment: to ${name} while attached to ${late}`]);
});

for (const event of ["returns", "is forgotten"])
  test(`without fencing, a replica waits until its machine ${event}, even in a new deployment`, async () => {
    await using fleet = await started(false);
    const first = await fleet.holder();
    const forget = () =>
      fleet.call((agent, options) => agent.deployments.forgetData(db, first.name, options));
    expect(await forget()).toMatchObject({ error: { code: "conflict" } });
    fleet.powerOff(first);
    await fleet.world.run(25_000);
    expect(
      await fleet.call((agent, options) =>
        agent.deployments.forgetData(db, first.name, { ...options, isDryRun: true }),
      ),
    ).toMatchObject({ value: { notes: [expect.stringContaining("keep their data")] } });
    expect(await fleet.status()).toContain(`muster volume forget default/db ${first.name}`);
    await deleteDb(fleet);
    expect(await remove(fleet)).toContain(`attached to ${first.name}, which is down`);
    await fleet.declare(dbSpec());
    await fleet.world.run(25_000);
    expect([fleet.holders.length, fleet.attached]).toEqual([0, [[first.name]]]);
    if (event === "returns") await fleet.world.startAgent(first);
    else expect(await forget()).toMatchObject({ ok: true });
    const { name } = await fleet.holder();
    expect([fleet.attached, fleet.storage.state.violations]).toEqual([[[name]], []]);
  });

test("a volume outlives its deployment until it is removed", async () => {
  await using fleet = await started(true);
  expect(await remove(fleet)).toContain("still mounted on");
  await deleteDb(fleet);
  expect([fleet.attached, await listed(fleet)]).toMatchObject([[[]], [{ attachedTo: [] }]]);
  expect(await remove(fleet)).toBe("removed");
  expect([fleet.attached, await listed(fleet)]).toEqual([[], undefined]);
});

test("no replica mounts a volume whose removal was interrupted", async () => {
  await using fleet = await started(true);
  await deleteDb(fleet);
  fleet.onCall = (_node, call) => {
    if (call === "delete") throw new CsiError("unknown", "timeout");
  };
  expect(await remove(fleet)).toContain("timeout; the change may have been applied");
  await fleet.declare(dbSpec());
  await fleet.world.run(20_000);
  expect(await fleet.status()).toContain("its removal has begun");
  fleet.onCall = () => {};
  expect(await remove(fleet)).toBe("removed");
});

test("a volume that has vanished from the storage system is not created again", async () => {
  await using fleet = await started(true);
  await deleteDb(fleet);
  fleet.storage.delete(Object.keys(fleet.storage.state.volumes).join());
  await fleet.declare(dbSpec());
  await fleet.world.run(20_000);
  expect(await fleet.status()).toContain("there is no volume");
  expect(fleet.attached).toEqual([]);
});

test("two deployments with the same id take turns, and a removal keeps the data", async () => {
  await using fleet = new CsiFleet(1);
  await fleet.boot({ fences: true });
  const csi = { driver: "disks", id: fleet.storage.create({ name: "existing", parameters: {} }).id };
  await fleet.declare(dbSpec({ csi }, { name: "other", place: { on: ["node=n1"] } }));
  await fleet.holder();
  await fleet.declare(dbSpec({ csi }, { place: { on: ["node=n2"] } }));
  await fleet.world.run(3_000);
  expect(await fleet.status()).toContain("still mounted on n1");
  await deleteDb(fleet, { ...db, name: "other" });
  expect((await fleet.holder()).name).toBe("n2");
  await deleteDb(fleet);
  expect([await remove(fleet), fleet.attached, fleet.storage.state.violations]).toEqual([
    "removed",
    [[]],
    [],
  ]);
});

for (const how of ["halts", "leaves"])
  test(`a machine that ${how} unmounts before its driver stops, so the volume needs no fencing`, async () => {
    await using fleet = await started(false);
    const first = await fleet.holder();
    await fleet.call(
      (agent) => agent.fleet.down({ keep: false, force: false, halt: how === "halts" }),
      first,
    );
    fleet.powerOff(first);
    await fleet.holder();
    expect(fleet.storage.state).toMatchObject({ violations: [], fenced: [] });
  });

test("a driver update and an agent restart cause no call for a mounted volume", async () => {
  await using fleet = await started(true);
  const first = await fleet.holder();
  const calls: string[] = [];
  fleet.onCall = (_node, call) => calls.push(call);
  const before = fleet.world.running().map(({ promise }) => promise);
  await fleet.declare(driverSpec(true, "2"));
  await fleet.until(
    "all drivers are replaced",
    () => fleet.world.running().filter(({ promise }) => !before.includes(promise)).length === 3,
  );
  fleet.world.killAgent(first);
  await fleet.world.startAgent(first);
  await fleet.world.run(15_000);
  expect([calls, (await fleet.holder()).name]).toEqual([[], first.name]);
});

test("a volume is unmounted when its deleted driver returns", async () => {
  await using fleet = await started(true);
  await deleteDb(fleet, driverSpec(true));
  await deleteDb(fleet);
  expect(await fleet.status()).toContain("not-found");
  await fleet.declare(driverSpec(true));
  await fleet.until("the volume is detached", () => fleet.attached.join() === "");
  expect([fleet.mountCount, fleet.storage.state.violations]).toEqual([0, []]);
});

test("replicas with access: many share one volume, and the last one on a node detaches it", async () => {
  const many = { csi: { driver: "disks", access: "many" } } as const;
  await using fleet = await started(false, dbSpec(many, { replicas: 5 }));
  expect(fleet.attached).toEqual([["n1", "n2", "n3"]]);
  await fleet.declare(dbSpec(many));
  await fleet.world.run(10_000);
  expect([fleet.attached, fleet.mountCount, fleet.storage.state.violations]).toEqual([
    [[(await fleet.holder()).name]],
    2,
    [],
  ]);
});

test("each replica returns to the topology of its own volume, and waits if that has no machine", async () => {
  const spec = dbSpec({ perReplica: true }, { replicas: 3 });
  await using fleet = await started(true, spec, ["a", "b", "c"]);
  const before = fleet.attached;
  await deleteDb(fleet);
  await fleet.declare(spec);
  await fleet.until("all replicas run", () => fleet.holders.length === 3);
  expect(fleet.attached).toEqual(before);
  fleet.powerOff(fleet.world.node(3));
  await fleet.world.run(25_000);
  expect(await fleet.status()).toContain("volume data: accessible only from zone=c");
});

test("a driver without attach and stage never fences, even with fences: true", async () => {
  await using fleet = new CsiFleet(1);
  fleet.capabilities = { attaches: false, stages: false };
  const calls = new Set<string>();
  fleet.onCall = (_node, call) => calls.add(call);
  await fleet.boot({ fences: true });
  await fleet.declare(dbSpec());
  const first = await fleet.holder();
  fleet.powerOff(first);
  await fleet.world.run(25_000);
  expect(await fleet.status()).toContain(`attached to ${first.name}, which is down`);
  await fleet.world.startAgent(first);
  await fleet.holder();
  expect([[...calls], fleet.storage.state.violations]).toEqual([
    ["stages", "info", "create", "publish", "unpublish"],
    [],
  ]);
});

test("the volume of a job is kept between its runs", async () => {
  await using fleet = await started(true);
  await deleteDb(fleet);
  const { template } = dbSpec();
  const job = { ...jobDefaults, schedule: "0 0 1 7 *" };
  await fleet.declare(dbSpec({}, { job, template: { ...template, restart: restartOfJob(job) } }));
  expect(await remove(fleet)).toContain("declared by job db");
});
