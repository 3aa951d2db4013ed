/** Tests what the commands, the dashboards, the metrics and notify say about data without backups. */
import { afterAll, expect, spyOn, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../../test/wait-for.ts";
import { backup } from "../../../addons/backup/backup.ts";
import { findingsOf } from "../../../addons/notify/findings.ts";
import { FleetState } from "../../../addons/notify/fleet-state.ts";
import { DashboardState } from "../../../addons/ui/state/dashboard-state.ts";
import { viewModelOf } from "../../../addons/ui/state/view-model.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { omissionProblemsOf } from "../../../client/queries/backup-coverage.ts";
import { backupStatusKey, readBackupStatus } from "../../../client/queries/backup-status.ts";
import { StorePoller } from "../../../client/queries/store-poller.ts";
import { watchFleet } from "../../../client/streams/watch-fleet.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { backupArgumentsKey } from "../../../model/storage/ended-backups.ts";
import { lineageKey, type StoresLine } from "../../../model/storage/store.ts";
import { defaultsOf } from "../../addons/launch-command.ts";

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
const viewer = userAt(node, { name: "ann", role: "viewer" });
afterAll(() => viewer.close().then(() => node.close()));

async function apply(namespace: string, manifest: string): Promise<void> {
  expect(await node.muster(`apply -n ${namespace} -f - --wait`, manifest)).toMatchObject({ code: 0 });
}

const db = "{name: db, image: web, mounts: ['data:/data']}";
const addOn = "{name: backup, image: web, api: fleet, labels: {muster.program: backup}}";
const errorsOf = async (words: string): Promise<string> => (await node.muster(words)).errors;

/** Deploys `db` and a stand-in for the add-on, and runs the add-on's own loop until `db` has a backup. */
async function protect(namespace: string): Promise<void> {
  await apply(namespace, `${db}\n---\n${addOn}`);
  const [self, stop] = [{ namespace, name: "backup" }, new AbortController()];
  const values = { ...defaultsOf(backup), keep: "30", schedule: "0 3 * * *" };
  const put = spyOn(client.stores, "put");
  const running = backup.run({ client, self, values, signal: stop.signal, log: () => {} });
  await waitFor("a backup", async () => {
    const status = await readBackupStatus(client, self);
    const isSaved = put.mock.calls.some(([, key]) => key === backupStatusKey);
    return (isSaved && status?.data[0]?.last !== undefined) || notYet(JSON.stringify(status));
  }).finally(() => stop.abort());
  await running;
  put.mockRestore();
}

/** Returns a viewer's first poll of the stores, and the dashboards' state after it. */
async function poll(namespace: string): Promise<{ line: StoresLine; dashboard: DashboardState }> {
  const [emitted, dashboard] = [Promise.withResolvers<StoresLine>(), new DashboardState()];
  const poller = new StorePoller({ client: viewer.client, namespace }, emitted.resolve);
  const options = { signal: new AbortController().signal };
  for await (const line of watchFleet(viewer.client, { kinds: ["deployment"], namespace }, options)) {
    dashboard.apply(line);
    poller.handle(line);
    if ("synced" in line) break;
  }
  dashboard.apply(await emitted.promise);
  return { line: await emitted.promise, dashboard };
}

test("after delete --all, the backups are a problem everywhere until muster remove accepts their end", async () => {
  await protect("shop");
  const lineage = await client.stores.get({ namespace: "shop", name: "backup" }, lineageKey);
  expect((await poll("shop")).line.endedBackups).toBeUndefined();
  expect(await errorsOf("delete --all -n shop")).toContain("the add-on shop/backup, so its backups end");
  const warning =
    "the backups of shop/db have ended, because the add-on shop/backup was deleted; muster add backup -n shop 'schedule=0 3 * * *' keep=30 resumes them; muster remove shop/backup accepts their end";
  expect(await errorsOf("delete --all -n shop --yes --wait")).toContain(warning);
  expect((await node.muster("volume ls -n shop")).out).toContain("ended, last");
  await apply("shop", db);
  for (const words of ["ps -n shop", "ps -A", "volume ls", "volume backup -n shop"])
    expect(await errorsOf(words)).toContain(warning);
  expect((await viewer.muster("ps -n shop")).errors).toContain("-n shop, with all earlier parameters,");
  expect(JSON.parse((await viewer.muster("volume ls -n shop --json")).out)).toMatchObject([
    { backup: { state: "ended" } },
  ]);
  const { line, dashboard } = await poll("shop");
  expect(viewModelOf(dashboard, Date.now()).headline).toContain("The backups of shop have ended");
  const state = new FleetState();
  state.apply(line);
  expect(findingsOf(state, 0, () => 0).get("store shop/backup backups")?.state).toBe("unwell");
  const metric = async () => /^muster_backups_expected\{.*"shop".* (\d)$/m.exec(await metricsText())?.[1];
  expect(await metric()).toBe("1");

  expect((await node.muster("remove shop/backup")).out).toContain("the end of its backups is accepted");
  expect([await errorsOf("ps -n shop"), await metric()]).toEqual([
    expect.not.stringContaining("backup"),
    "0",
  ]);
  expect((await poll("shop")).line.endedBackups).toBeUndefined();

  await protect("shop");
  expect(await client.stores.get({ namespace: "shop", name: "backup" }, lineageKey)).toEqual(lineage);
  expect(await errorsOf("delete shop/backup --wait")).toContain(warning);
});

test("volume ls shows the last backup of a deleted deployment, also after the add-on's next round", async () => {
  await protect("wiki");
  await node.muster("delete wiki/db --yes --wait");
  expect((await node.muster("volume ls -n wiki")).out).toContain("ended, last");
  const self = { namespace: "wiki", name: "backup" };
  const status = await readBackupStatus(client, self);
  await client.stores.put(
    self,
    backupStatusKey,
    JSON.stringify({ ...status, data: [], former: status?.data }),
  );
  expect((await node.muster("volume ls -n wiki")).out).toContain("ended, last");
});

async function metricsText(): Promise<string> {
  return (await fetch("http://muster/metrics", { unix: node.socketPath })).text();
}

test("a stopped add-on is named while its application runs, and a removed one is no problem", async () => {
  await protect("blog");
  const stopped = "blog/backup makes no backups while it is stopped";
  expect(await errorsOf("stop --all -n blog --wait")).toContain(stopped);
  expect(await errorsOf("ps -n blog")).not.toContain(stopped);
  await node.muster("scale blog/db 1 --wait");
  expect(await errorsOf("ps -n blog")).toContain(stopped);
  expect(await node.muster("remove blog/backup")).toMatchObject({ code: 0 });
  expect(await errorsOf("ps -n blog")).not.toContain("backup");
});

test("each place with persistent files outside the backups is named until except excludes it", async () => {
  const mounts = [
    "uploads:/uploads",
    "/srv/db:/var/lib/db",
    "/srv/conf:/conf:ro",
    "/srv/app.conf:/app.conf",
    "/run/app.sock:/app.sock",
    "/dev/shm:/shm",
    "/etc/localtime:/etc/localtime",
    { volume: "tmp", target: "/tmp", cache: true },
    { volume: "films", target: "/films", remote: { type: "nfs", device: "nas.example:/films" } },
  ];
  await apply("wiki", JSON.stringify({ name: "db", image: "web", replicas: 0, mounts }));
  const self = { namespace: "wiki", name: "backup" };
  const listed = (await client.deployments("wiki")).filter(isKnown);
  const views = listed.map((view) => ({ ...view, unnamedData: ["/var/log"] }));
  const problems = (except?: string) => omissionProblemsOf(self, views, { except });
  const ids = (except?: string) => problems(except).map(({ id }) => id);
  expect(ids()).toEqual(["external db films", "omitted db /var/lib/db", "omitted db /var/log"]);
  expect(ids("volume:films,db:/var/lib/d,web:/var/log")).toEqual(ids().slice(1));
  expect([ids("db"), ids("db:/var, volume:films")]).toEqual([[], []]);
  expect(problems("volume:films").map(({ message, next }) => `${message}; ${next}`)).toEqual([
    "no backup contains the host path /srv/db, which db mounts at /var/lib/db; move the files to a named volume, or exclude them: muster add backup -n wiki except=volume:films,db:/var/lib/db",
    expect.stringContaining("mount the perReplica volume own-var-log there"),
  ]);
  const added = await node.muster("add backup -n wiki --no-wait except=db:/var/lib/db");
  expect([added.code, added.errors.match(/no backup contains [^;]*/g)]).toEqual([
    0,
    ["no backup contains the network or CSI volume films of db"],
  ]);
});

test("the volume of a job gets backups", async () => {
  await apply(
    "jobs",
    "{name: report, image: job, job: {tries: 1}, entrypoint: [/job, '0'], mounts: ['data:/data', '/tmp:/out']}",
  );
  await protect("jobs");
  const status = await readBackupStatus(client, { namespace: "jobs", name: "backup" });
  expect(status?.data.map(({ of }) => of.name)).toEqual(["db", "report"]);
});

test("an editor cannot change the parameters in the command that resumes ended backups", async () => {
  const editor = userAt(node, { name: "bob", role: "editor" });
  const words = JSON.stringify(["repository=s3:other.example/shop"]);
  const write = editor.client.stores.put({ namespace: "wiki", name: "backup" }, backupArgumentsKey, words);
  expect(await write.catch(String).finally(() => editor.close())).toContain("only an operator");
});
