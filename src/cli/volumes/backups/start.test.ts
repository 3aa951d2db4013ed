/** Tests of `muster volume backup` against the add-on's own loop, which keeps local snapshots. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { backup } from "../../../addons/backup/backup.ts";
import { runKey } from "../../../addons/backup/requests.ts";
import { backupStatusKey, readBackups, readBackupStatus } from "../../../client/queries/backup-status.ts";
import { backupOfDeployment } from "../../../client/queries/backup-summaries.ts";
import type { BackupSummary } from "../../../format/backup-summary.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { programCaller } from "../../../model/permissions/program.ts";
import { defaultsOf, launchSubcommand } from "../../addons/launch-command.ts";

const node = await createMemoryNode();
const self = { namespace: "default", name: "backup" };
const program = userAt(node, programCaller({ deployment: "default/backup", replica: 0, api: "fleet" }));
const { client } = program;
let stop = new AbortController();
let running: Promise<void> | undefined;
const key = runKey({ ...self, name: "db" });

async function apply(manifest: string): Promise<void> {
  expect(await node.muster("apply -f - --wait", manifest)).toMatchObject({ code: 0 });
}
const db = "{name: db, image: web, mounts: ['data:/data']}";
const addOn = (fields = ""): string =>
  `{name: backup, image: web, api: fleet, labels: {muster.program: backup}${fields}}`;
const idOf = ({ out }: { readonly out: string }) => /backed up as (\S+)/.exec(out)?.[1] ?? "no backup";

async function restart(given: Readonly<Record<string, string>>): Promise<void> {
  stop.abort();
  await running;
  stop = new AbortController();
  const values = { ...defaultsOf(backup), keep: "1", ...given };
  running = backup.run({ client, self, values, signal: stop.signal, log: () => {} });
}

beforeAll(async () => {
  await apply(`${db}\n---\n${addOn()}`);
  await restart({});
  await waitFor("a backup", async () => (await readBackupStatus(client, self))?.data[0]?.last !== undefined);
});
afterAll(async () => {
  stop.abort();
  await running;
  await program.close();
  await node.close();
});

test("a command that runs during an earlier backup gets a backup of its own", async () => {
  const [entered, released] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()];
  const take = client.snapshots.take.bind(client.snapshots);
  spyOn(client.snapshots, "take").mockImplementationOnce(async (request) => {
    const operation = await take(request);
    entered.resolve(request.name ?? "");
    await released.promise;
    return operation;
  });
  const first = node.muster("volume backup");
  const earlier = await entered.promise;
  const before = await client.stores.get(self, key);
  const second = node.muster("volume backup");
  await waitFor("the request", async () => (await client.stores.get(self, key))?.version !== before?.version);
  released.resolve();
  expect(await second).toMatchObject({ code: 0 });
  expect(idOf(await second)).not.toBe(earlier);
  await first;
});

test("a recreated volume is noted until --force, and the removed volume keeps its backup", async () => {
  const old = idOf(await node.muster("volume backup"));
  for (const words of ["delete db --yes --wait", "volume rm db/data --yes"])
    expect(await node.muster(words)).toMatchObject({ code: 0 });
  await apply(db);
  expect(await node.muster("volume backup")).toMatchObject({
    code: 0,
    errors: expect.stringContaining(`run muster volume restore default/db@${old}`),
  });
  expect((await node.muster("volume backup --force")).errors).not.toContain("other data");
  expect((await node.muster("volume ls --snapshots")).out).toContain(old);
});

test("an omitted place fails the command and shows as incomplete, until except names it", async () => {
  await apply("{name: wiki, image: web, mounts: ['logs:/logs', '/tmp:/tables']}");
  await apply("{name: files, image: web, mounts: ['/tmp:/files']}");
  const viewer = userAt(node, { name: "ann", role: "viewer" });
  const states = async () => {
    const views = (await viewer.client.deployments("default")).filter(isKnown);
    const installed = await readBackups(viewer.client, views);
    const rows: { name: string; backup: BackupSummary }[] = JSON.parse(
      (await viewer.muster("volume ls --json")).out,
    );
    return {
      volumes: Object.fromEntries(rows.map((row) => [row.name, row.backup.state])),
      dashboard: Object.fromEntries(
        views.map((one) => [one.name, backupOfDeployment(installed, one, Date.now())?.state]),
      ),
    };
  };
  for (const data of ["", " wiki", " wiki/logs"])
    expect(await node.muster(`volume backup${data}`)).toMatchObject({
      code: 1,
      out: expect.stringContaining("default/wiki: backed up as"),
      errors: expect.stringContaining("except=wiki:/tables"),
    });
  expect(await node.muster("volume backup files")).toMatchObject({
    code: 1,
    errors: expect.stringContaining("/files"),
  });
  expect(await node.muster("volume backup db")).toMatchObject({ code: 0 });
  expect(await states()).toEqual({
    volumes: { db: "ok", wiki: "incomplete" },
    dashboard: { db: "ok", wiki: "incomplete", files: "incomplete" },
  });
  await waitFor("the gauge", async () =>
    /^muster_program_backup_omitted_places\{.*\} 2$/m.test(
      await (await fetch("http://muster/metrics", { unix: node.socketPath })).text(),
    ),
  );
  await apply(addOn(`, command: [${launchSubcommand}, backup, default/backup, 'except=wiki:/tables,files']`));
  await restart({ except: "wiki:/tables,files" });
  expect(await node.muster("volume backup")).toMatchObject({ code: 0 });
  expect(await states()).toEqual({ volumes: { db: "ok", wiki: "ok" }, dashboard: { db: "ok", wiki: "ok" } });
  await viewer.close();
  for (const name of ["wiki", "files"])
    expect((await node.muster(`delete ${name} --yes --wait`)).code).toBe(0);
});

test("the command fails if the repository is damaged, or if the add-on has made no backup", async () => {
  stop.abort();
  await running;
  const command = node.muster("volume backup");
  await waitFor("the request", async () => (await client.stores.get(self, key)) !== undefined);
  const status = { hasRepository: true, data: [], check: { atMs: 1, damage: "a pack is missing" } };
  await client.stores.put(self, backupStatusKey, JSON.stringify(status));
  await client.stores.remove(self, key);
  const { code, errors } = await command;
  expect(code).toBe(1);
  expect(errors).toContain("has made no backup of default/db");
  expect(errors).toContain("the repository is damaged: a pack is missing");
});
