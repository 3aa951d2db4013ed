/** Tests CSI volumes together with local volumes, jobs and one-off runs. */
import { expect, test } from "bun:test";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { db, dbSpec, deleteDb, remove, started } from "./csi-harness.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import { silenceWaitMs } from "../../src/model/jobs/run-wait.ts";

const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
const local = dbSpec({}, { guarantee: "exclusive", template: singleContainer({ image: "web", mounts }) });

test("removing a former local volume on every machine keeps the CSI volume of that name", async () => {
  await using fleet = await started(true, local);
  const first = await fleet.holder();
  await fleet.declare(dbSpec());
  await fleet.until("the volume is mounted", () => fleet.mountCount === 2);
  await deleteDb(fleet);
  await fleet.call((agent) => agent.volumes.remove(db, "data"), first);
  expect(await remove(fleet, "data")).toContain("this node has no volume");
  expect(fleet.attached).toEqual([[]]);
});

test("a replica leaves its local volume's machine with CSI, and returns to it without", async () => {
  await using fleet = await started(true, local);
  const first = await fleet.holder();
  await fleet.declare(dbSpec());
  await fleet.world.run(15_000);
  fleet.powerOff(first);
  await fleet.holder();
  await fleet.world.startAgent(first);
  await fleet.declare(local);
  await fleet.until("the volume is detached", () => fleet.attached.join() === "");
  expect((await fleet.holder()).name).toBe(first.name);
});

test("a volume that was created for one writer does not get several", async () => {
  await using fleet = await started(true);
  await deleteDb(fleet);
  await fleet.declare(dbSpec({ csi: { driver: "disks", access: "many" } }, { replicas: 2 }));
  await fleet.world.run(5_000);
  expect(fleet.storage.state.violations).toEqual([]);
  expect(await fleet.status()).toContain("created for one writer");
});

test("a one-off run is refused while the replica has the volume", async () => {
  await using fleet = await started(true);
  const template = { ...dbSpec().template, restart: "never", oneOff: { from: "db" } } as const;
  const run = () => fleet.declare(dbSpec({}, { name: "run", template })).then(() => "accepted", String);
  expect(await run()).toContain("has one writer");
  await fleet.declare(dbSpec({}, { replicas: 0 }));
  expect(await run()).toBe("accepted");
});

test("a job's next try gets the volume after a power loss", async () => {
  const job = { ...jobDefaults, tries: 3 };
  const template = { ...dbSpec().template, restart: restartOfJob(job) };
  await using fleet = await started(true, dbSpec({}, { job, template }));
  fleet.powerOff(await fleet.holder());
  await fleet.world.run(silenceWaitMs);
  const { name } = await fleet.holder();
  expect([fleet.attached, fleet.storage.state.violations]).toEqual([[[name]], []]);
});

test("a storage quota needs a size, and counts the volumes of earlier versions and deleted deployments", async () => {
  const csi = { driver: "disks", sizeBytes: 2 ** 30 };
  await using fleet = await started(true, dbSpec({ csi }));
  await fleet.call((agent) => agent.quotas.set("default", { storageBytes: csi.sizeBytes }));
  await expect(fleet.declare(dbSpec({ volume: "other" }))).rejects.toThrow("without a size");
  await expect(fleet.declare(dbSpec({ csi, volume: "other" }))).rejects.toThrow("1Gi more");
  await deleteDb(fleet);
  await expect(fleet.declare(dbSpec({ csi }, { name: "next" }))).rejects.toThrow("1Gi in use (db 1Gi)");
  expect(await remove(fleet)).toBe("removed");
  await fleet.declare(dbSpec({ csi }, { name: "next" }));
});
