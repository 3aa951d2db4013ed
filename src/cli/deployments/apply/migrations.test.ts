/** When `apply` repeats a job that a service waits for, against an in-memory fleet. Each test has its own namespace. */
import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { MusterClient } from "../../../client/muster-client.ts";

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

function release(version: number, { volume = "data", code = 0 } = {}): string {
  return `name: shop
services:
  db: {image: web, volumes: ["${volume}:/data"]}
  migrate: {image: job, command: ["${code}"], restart: "no", environment: {V: "${version}"}, depends_on: [db]}
  web:
    image: web
    environment: {V: "${version}"}
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 10ms}}
volumes: {${volume}: }`;
}

function commandsIn(namespace: string) {
  const run = async (words: string, input?: string): Promise<string> => {
    const { code, out, errors } = await node.muster(`-n ${namespace} ${words}`, input);
    expect([0, ...(words.startsWith("plan") ? [5] : [])], `${words}: ${errors}`).toContain(code);
    return `${out}${errors}`;
  };
  const view = (name: string) => client.inspect({ namespace, name });
  return {
    run,
    view,
    apply: (file: string) => run("apply -f - --wait", file),
    runs: async () => (await view("migrate")).job?.last?.number,
    async expectMigrationBeforeWeb(): Promise<void> {
      const [{ job }, { replicas }] = [await view("migrate"), await view("web")];
      expect(replicas.at(-1)?.sinceMs).toBeGreaterThanOrEqual(job?.last?.endedMs ?? Infinity);
    },
    documents: async () => (await client.documents.list(namespace)).map(({ name }) => name),
  };
}

test("after an undo and a restore, only the next apply repeats the migration, before the service", async () => {
  const { run, apply, runs, expectMigrationBeforeWeb, documents } = commandsIn("undone");
  await apply(release(1));
  await run("volume snapshot db --name before");
  await apply(release(2));
  expect(await run("volume restore db@before")).toContain("undone/migrate ran on the earlier data");
  await run("rollout undo --application shop --wait");
  expect(await runs()).toBe(2);
  expect(await run("plan -f -", release(2))).toContain("migrate: its data was replaced, will run again");
  expect(await apply(release(2))).toContain("the job runs again");
  expect(await runs()).toBe(3);
  await expectMigrationBeforeWeb();
  await apply(release(2));
  expect([await runs(), await documents()]).toEqual([3, ["muster-releases:shop"]]);
});

test("an unchanged file repeats the migration after a restore, with the image that it had", async () => {
  const { run, apply, runs, view } = commandsIn("same");
  await apply(release(1));
  const [{ pins }, { templateHash }] = [await view("migrate"), await view("web")];
  await run("volume snapshot db --name before");
  await run("volume restore db@before");
  const config = { entrypoint: ["/job"], command: [], env: ["NEW=1"], workingDirectory: "/", user: "" };
  node.world.registry.publish("job", config);
  await apply(release(1));
  expect(pins).toHaveLength(1);
  expect([await runs(), (await view("migrate")).pins]).toEqual([2, pins]);
  expect((await view("web")).templateHash).toBe(templateHash);
});

test("after a restore, no new version starts without the migration", async () => {
  const { run, apply, runs, view } = commandsIn("only");
  await apply(release(1));
  await run("volume snapshot db --name before");
  await run("volume restore db@before");
  await run("apply web --only -f -", release(1));
  const refused = await node.muster("-n only apply web --only -f -", release(2));
  expect(refused).toMatchObject({ code: 1, errors: expect.stringContaining("waits for only/migrate") });
  await node.muster("-n only apply -f - --wait", release(2, { code: 3 }));
  expect([await runs(), (await view("web")).rollout?.version]).toEqual([2, 1]);
});

test("a run after the restore counts, and a deletion leaves no record", async () => {
  const { run, apply, runs, documents } = commandsIn("manual");
  await apply(release(1));
  await run("volume snapshot db --name before");
  await run("volume restore db@before");
  await run("restart migrate --wait");
  await apply(release(1));
  expect(await runs()).toBe(2);
  await run("volume restore db@before");
  await run("delete --all --yes");
  expect(await documents()).toEqual([]);
});

test("a stopped project starts in the order of its dependencies", async () => {
  const { run, apply, runs, expectMigrationBeforeWeb } = commandsIn("stopped");
  await apply(release(1));
  await run("stop --all --wait");
  expect(await run("plan -f -", release(1))).toMatch(/3\. stopped\/web: .* once migrate has completed/);
  await apply(release(1));
  expect(await runs()).toBe(2);
  await expectMigrationBeforeWeb();
});

test("a database with another volume gets the migration", async () => {
  const { apply, runs } = commandsIn("renamed");
  await apply(release(1));
  await apply(release(1, { volume: "fresh" }));
  expect(await runs()).toBe(2);
});

test("a database that was deleted gets the migration, and an added volume or dependency does not cause it", async () => {
  const { run, apply, runs } = commandsIn("added");
  await apply(release(1));
  const file = release(1)
    .replace(
      '"data:/data"]}',
      '"data:/data", "dumps:/dumps"]}\n  queue: {image: web, volumes: ["jobs:/jobs"]}',
    )
    .replace("depends_on: [db]", "depends_on: [db, queue]");
  await apply(file);
  expect(await runs()).toBe(1);
  await run("delete db --yes --wait");
  await apply(file);
  expect(await runs()).toBe(2);
});

test("a database whose volume was removed gets the migration", async () => {
  const { run, apply, runs } = commandsIn("removed");
  await apply(release(1));
  await run("stop db --wait");
  await run("volume rm data --yes");
  await apply(release(1));
  expect(await runs()).toBe(2);
});

test("the snapshot of a service's replicated volume does not claim to omit that volume", async () => {
  const { run, apply, runs } = commandsIn("copies");
  const file = release(1).replace("{data: }", "{data: {x-muster-copies: 2, x-muster-storage: 128Mi}}");
  await apply(file);
  expect(await run("volume snapshot db --name before")).not.toContain("omits");
  await run("volume restore db@before");
  await apply(file);
  expect(await runs()).toBe(2);
});

test("a service waits for a changed migration behind an unchanged job", async () => {
  const { run, apply, view, expectMigrationBeforeWeb } = commandsIn("chain");
  const seed = "seed: {image: job, depends_on: {migrate: {condition: service_completed_successfully}}}";
  const file = (version: number): string =>
    release(version).replace("{migrate: {", "{seed: {").replace("  web:", `  ${seed}\n  web:`);
  await apply(file(1));
  expect(await run("plan -f -", file(2))).toContain("2. chain/seed: runs once migrate has completed");
  await apply(file(2));
  await expectMigrationBeforeWeb();
  await apply(file(2));
  expect((await view("seed")).job?.last?.number).toBe(2);
});

test("an update of the service alone says that the migration does not run", async () => {
  const { apply, runs } = commandsIn("skipped");
  await apply(release(1));
  const output = await apply(release(1).replace('\n    environment: {V: "1"}', ""));
  expect(output).toContain("skipped/migrate is unchanged, so it does not run again");
  expect(await runs()).toBe(1);
});

test("a restore repeats a manifest's migration, and no job of another application", async () => {
  const { run, apply, view } = commandsIn("plain");
  const manifests = [
    "{name: db, image: web, mounts: [data:/data]}",
    "{name: migrate, image: job, restart: never, after: {db: ready}}",
    "{name: seed, image: job, restart: never}",
    "{name: web, image: web, after: {migrate: ended, seed: ended}}",
  ].join("\n---\n");
  const restarted = async (name: string) => (await view(name)).templateHash.includes("+");
  await apply(manifests);
  await run("volume snapshot db --name before");
  await run("volume restore db@before");
  await apply(manifests);
  expect([await restarted("migrate"), await restarted("seed")]).toEqual([true, false]);
});
