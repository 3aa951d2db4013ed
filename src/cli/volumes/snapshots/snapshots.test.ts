/** Tests the commands for snapshots in a simulated fleet. Each test has its own namespace. */
import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { waitForUsers } from "../../../client/waiting/restored-users.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { MusterClient } from "../../../client/muster-client.ts";

const node = await createMemoryNode({ nodes: 3 });
afterAll(() => node.close());

function commandsIn(namespace: string, user: Pick<typeof node, "muster"> = node) {
  const exitsWith = async (code: number, words: string, input?: string): Promise<string> => {
    const { out, errors, ...result } = await user.muster(`-n ${namespace} ${words}`, input);
    expect(result.code, `${words}: ${errors}`).toBe(code);
    return `${out}${errors}`;
  };
  const run = (words: string, input?: string) => exitsWith(0, words, input);
  return {
    run,
    exitsWith,
    apply: (...manifests: readonly string[]) => run("apply -f - --wait", manifests.join("\n---\n")),
    async listed(): Promise<readonly string[]> {
      const rows: readonly { snapshot: string }[] = JSON.parse(await run("volume ls --snapshots --json"));
      return rows.map(({ snapshot }) => snapshot);
    },
  };
}

const db = "{name: db, image: web, mounts: [data:/data]}";
const web = "{name: web, image: web, mounts: [{volume: uploads, target: /u, shared: true}]}";

test("a restore waits for the deployment, and prints a command that undoes it", async () => {
  const { run, apply } = commandsIn("undo");
  await apply(db);
  expect(await run("volume snapshot db --name x")).toStartWith("undo/db@x: saved data");
  const restored = await run("volume restore db@x");
  expect(restored).toContain("undo/db: running\n");
  const [, undo = ""] = /run: muster (.*)/.exec(restored) ?? [];
  expect(JSON.parse(await run(`${undo} --json`))).toMatchObject({
    source: undo.split(" ").at(-1),
    replaced: expect.stringContaining("undo/db@before-restore-"),
  });
});

test("a replica that keeps restarting on restored data does not count as running", async () => {
  await commandsIn("crash").apply(db);
  const before = (await new MusterClient(node.socketPath).deployments("crash")).filter(isKnown);
  let restarts = 0;
  const deployments = async () =>
    before.map((view) => ({
      ...view,
      replicas: view.replicas.map((one) => ({ ...one, restarts: ++restarts, trialLeftMs: 5_000 })),
    }));
  const options = { timeoutMs: 30_000, signal: new AbortController().signal };
  await expect(
    waitForUsers({ deployments }, { of: { namespace: "crash", name: "db" } }, before, options),
  ).rejects.toThrow("keeps restarting");
});

test("a clone replaces data only with --replace", async () => {
  const { run, apply, exitsWith } = commandsIn("source");
  await apply(db);
  await run("volume snapshot db --name x");
  expect(await run("volume clone db@x staging/db")).not.toContain("undo");
  await commandsIn("staging").apply(db);
  expect(await exitsWith(1, "volume clone db@x staging/db")).toContain("--replace");
  expect(await run("volume clone db@x staging/db --replace")).toContain("restore staging/db@before-restore-");
});

test("a clone for an undeclared deployment keeps a volume shared, except beside its source", async () => {
  const { run, apply } = commandsIn("compose");
  await apply(web);
  await run("volume snapshot web --name x");
  expect(await run("volume clone web@x copy")).toContain("must mount its own volume uploads");
  await run("volume clone web@x trial/web");
  expect(await commandsIn("trial").run("volume ls")).toMatch(/trial +\(shared\) +uploads/);
});

test("every form of a name selects the same data for snapshot and rm", async () => {
  const { run, apply, listed } = commandsIn("forms");
  await apply(db, web);
  for (const [data, forms] of Object.entries({
    db: ["db", "forms/db", "db/0", "forms/db/0", "db/data", "forms/db/data"],
    "volume:uploads": ["uploads", "forms/uploads", "volume:uploads", "forms/volume:uploads"],
  }))
    for (const form of forms) {
      expect(await run(`volume snapshot ${form} --name x`)).toStartWith(`forms/${data}@x:`);
      expect(await run(`volume rm ${form}@x`)).toBe(`forms/${data}@x: removed\n`);
    }
  expect(await listed()).toEqual([]);
});

test("a deployment stands for its shared replicated volume", async () => {
  const { run, apply } = commandsIn("held");
  await apply("{volume: uploads, copies: 2, storage: 64Mi}", web);
  await waitFor("two copies", async () => /n\d\+n\d .*ok\n/.test(await run("ps --volumes")));
  expect(await run("volume snapshot web --name x")).toStartWith("held/volume:uploads@x:");
  expect(await run("volume restore web@x")).toContain("held/web: running");
  expect(await run("volume clone web@x other/web")).toContain("must mount the shared volume uploads");
});

test("a name that several snapshots have is refused, and the listed names are unique", async () => {
  const { run, apply, exitsWith, listed } = commandsIn("twice");
  await apply(
    "{name: db, image: web, replicas: 2, mounts: [{volume: data, target: /d, perReplica: true}, {volume: logs, target: /l, perReplica: true}]}",
  );
  await run("volume snapshot db/0 --name x");
  await run("volume snapshot db/data.1 --name x");
  expect((await listed()).toSorted()).toEqual(["twice/db/0@x", "twice/db/1@x"]);
  expect(await run("completion snapshots")).toMatch(/^db\/0@x$/m);
  expect(await exitsWith(2, "volume restore db/data.1@x")).toContain("(data and logs), not only data");
  const [byId] = /twice\/db@\w{16}/.exec(await exitsWith(2, "volume rm db@x")) ?? [];
  await run(`volume rm ${byId}`);
  expect(await listed()).toEqual(["twice/db/1@x"]);
});

test("snapshots outlive their deployment and volume, and both removals say so", async () => {
  const { run, apply, exitsWith } = commandsIn("gone");
  await apply("{name: db, image: web, mounts: [data:/data], place: {on: [node=n1]}}");
  await run("volume snapshot db --name x");
  expect(await run("delete db --yes --wait")).toMatch(/1 snapshot of gone\/db .* remains/);
  expect(await run("volume restore db@x")).toContain("to undo this");
  expect(await exitsWith(2, "volume rm db/data x")).toContain("write gone/db@x");
  expect(await run("volume rm db/data")).toMatch(/2 snapshots of gone\/db .* remain/);
  expect(await run("volume restore db@x")).toContain("restored from gone/db@x");
  expect(await run("volume rm db@x")).toContain("removed");
});

test("an editor cannot clone across the grant's boundary, or touch operator-only data", async () => {
  const host = "{name: host, image: web, mounts: [data:/data, /etc:/host]}";
  await commandsIn("shop").apply(db, host);
  await commandsIn("bank").apply(db);
  for (const data of ["shop/host/data", "bank/db"])
    await commandsIn("shop").run(`volume snapshot ${data} --name x`);
  const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
  try {
    const { run, exitsWith } = commandsIn("shop", editor);
    await run("volume snapshot db/data --name x");
    expect(await run("volume ls --snapshots")).toContain("by ann");
    for (const words of [
      "snapshot host",
      "rm host@x",
      "clone host@x copy",
      "clone db@x host --replace",
      "clone db@x bank/copy",
      "clone bank/db@x copy",
    ])
      expect(JSON.parse(await exitsWith(1, `volume ${words} --json`)).problem.code, words).toBe("forbidden");
    const { snapshots } = await node.agent.snapshots.list({ namespace: "bank" });
    const snapshot = { namespace: "bank", node: "", id: "", ...snapshots[0] };
    await expect(
      editor.client.snapshots.restore({ snapshot, into: { namespace: "shop", name: "copy" } }),
    ).rejects.toThrow("no access to the namespace bank");
  } finally {
    await editor.close();
  }
});

test.each([
  "snapshot db@x",
  "snapshot a/b/c/d",
  "snapshot db --name ../x",
  "snapshot db --within 0s",
  "snapshot db --within 1h",
  "restore db",
  "restore @x",
  "restore db@x@y",
  "clone db@x db@y",
  "ls --snapshots --old",
])("volume %s is a usage error", async (words) => {
  expect((await node.muster(`volume ${words}`)).code).toBe(2);
});

test("the name of a deployment's own volume leads to that deployment", async () => {
  const { apply, exitsWith } = commandsIn("own");
  await apply(db);
  expect(await exitsWith(1, "volume snapshot data")).toContain("name the deployment: own/db");
});

test("a restore from a backup lists the replicated volumes of a deployment that has several", async () => {
  const { run, exitsWith } = commandsIn("forge");
  const volumes = ["a", "b"].map((one) => `{volume: ${one}, copies: 2, storage: 64Mi}`);
  const mounts = ["a", "b"].map((one) => `{volume: ${one}, target: /${one}, shared: true}`);
  await run(
    "apply -f -",
    [...volumes, `{name: web, image: web, mounts: [${mounts.join()}]}`].join("\n---\n"),
  );
  await run("add backup");
  expect(await exitsWith(2, "volume restore web --backup latest")).toContain(
    "name one of them: forge/volume:a, forge/volume:b",
  );
});
