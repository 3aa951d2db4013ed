/** Tests of `muster volume backup` against the add-on's own loop, which keeps local snapshots. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { backup } from "../../../addons/backup/backup.ts";
import { runKey } from "../../../addons/backup/requests.ts";
import { backupStatusKey, readBackupStatus } from "../../../client/queries/backup-status.ts";
import { programCaller } from "../../../model/permissions/program.ts";
import { defaultsOf } from "../../addons/launch-command.ts";

const node = await createMemoryNode();
const self = { namespace: "default", name: "backup" };
const program = userAt(node, programCaller({ deployment: "default/backup", replica: 0, api: "fleet" }));
const { client } = program;
const stop = new AbortController();
let running: Promise<void> | undefined;
const key = runKey({ ...self, name: "db" });

async function apply(manifest: string): Promise<void> {
  expect(await node.muster("apply -f - --wait", manifest)).toMatchObject({ code: 0 });
}
const db = "{name: db, image: web, mounts: ['data:/data']}";
const idOf = ({ out }: { readonly out: string }) => /backed up as (\S+)/.exec(out)?.[1] ?? "no backup";

beforeAll(async () => {
  await apply(`${db}\n---\n{name: backup, image: web, api: fleet, labels: {muster.program: backup}}`);
  const values = { ...defaultsOf(backup), keep: "1" };
  running = backup.run({ client, self, values, signal: stop.signal, log: () => {} });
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
  for (const words of ["delete db --wait", "volume rm db/data --yes"])
    expect(await node.muster(words)).toMatchObject({ code: 0 });
  await apply(db);
  expect(await node.muster("volume backup")).toMatchObject({
    code: 0,
    errors: expect.stringContaining(`run muster volume restore default/db@${old}`),
  });
  expect((await node.muster("volume backup --force")).errors).not.toContain("other data");
  expect((await node.muster("volume ls --snapshots")).out).toContain(old);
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
