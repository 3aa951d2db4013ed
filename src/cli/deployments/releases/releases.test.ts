/** Tests of releases, their undo and `apply --atomic`, against an in-memory agent. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { uncheckedImages } from "../../../../test/unchecked-images.ts";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { isLong } from "../../../../test/rounds.ts";
import { readReleases } from "../../../applying/releases/history.ts";
import { undoRelease } from "../../../applying/releases/undo.ts";
import { deployment, fileOf, object, secret } from "../../../applying/testing/kubernetes-files.ts";
import { savedDocuments } from "../../../backup/saved-documents.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { refused } from "../../../model/outcome.ts";
import { runAgainst } from "../../testing/cli-harness.ts";
import { combined, updateHistory } from "../../../applying/releases/stored.ts";
import { imagesOfPrunedDeployments } from "../../../node/documents/release-images.ts";

let node: MemoryNode;
let client: MusterClient;
beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
});
afterEach(() => node.close());

const shop = { namespace: "default", application: "shop" };
const historyKey = { namespace: "default", name: "muster-releases:shop" };
const apply = "apply -f - --application shop";
const undo = "rollout undo shop";
const crashes = 'entrypoint: [exit, "1"]';
const afterMigration = "after: {migrate: ended}";

const service = (name: string, version: number, ...fields: string[]): string =>
  [`name: ${name}`, "image: web", `env: {V: "${version}"}`, "update: {watch: 10ms}", ...fields].join("\n");
const migration = (version: number, code = 0): string =>
  `{name: migrate, image: job, command: ["${code}"], job: {tries: 1}, env: {V: "${version}"}}`;
const attempt = (command: string, ...files: string[]) => node.muster(command, fileOf(...files));
const view = (name: string) => client.inspect({ namespace: "default", name });
const specOf = async (name: string) => (await view(name)).spec;
const versionOf = async (name: string) => (await specOf(name)).template.containers[0]?.env["V"];
const outcomes = async () => (await readReleases(client, shop)).map(({ outcome }) => outcome);

async function run(command: string, ...files: string[]): Promise<string> {
  const { code, out, errors } = await attempt(command, ...files);
  expect(code, errors).toBe(0);
  return out + errors;
}

/** Runs a command whose connection breaks at its second call of `method`. */
async function cutOff(method: "declare" | "steer", command: string, ...files: string[]): Promise<void> {
  const [declare, steer] = [client.declare.bind(client), client.steer.bind(client)];
  using spy =
    method === "declare"
      ? spyOn(MusterClient.prototype, method).mockImplementationOnce(declare)
      : spyOn(MusterClient.prototype, method).mockImplementationOnce(steer);
  spy.mockImplementationOnce(() => Promise.reject(new Error("connection lost")));
  expect((await attempt(command, ...files)).code).toBe(1);
}

test("the suggested undo restores a half-applied release, and does not rerun its migration", async () => {
  await run(`${apply} --wait`, migration(1), service("web", 1, afterMigration), service("worker", 1));
  const before = [await specOf("web"), await specOf("worker")];
  const web = service("web", 2, afterMigration, "replicas: 2", "aliases: [www]");
  const { errors } = await attempt(
    `${apply} --wait`,
    migration(2),
    web,
    service("worker", 2, crashes),
    service("cache", 2),
  );
  const suggested = /muster (rollout undo .*) undoes all/.exec(errors)?.[1];
  expect(await run(`${suggested} --wait`)).toContain("not undone: default/migrate is not run again");
  expect([await specOf("web"), await specOf("worker")]).toEqual(before);
  expect((await view("cache")).desired).toBe(0);
  expect((await view("migrate")).job?.last?.number).toBe(2);
  expect(await run(undo)).toContain("already returned to release 1");
  expect(await run("rollout history shop")).toMatch(
    /root .*failed: worker failed; undone by 3\n3 .*undo to 1, succeeded\n$/,
  );
});

test("--to crosses several releases in both directions, and an unchanged apply records nothing", async () => {
  await run("apply -f -", service("web", 1));
  for (const version of [2, 3, 3]) await run(apply, service("web", version, `replicas: ${version}`));
  expect(await outcomes()).toHaveLength(3);
  for (const to of [1, 3, 2]) {
    expect(JSON.parse(await run(`${undo} --to ${to} --json`))).toMatchObject({ to, kept: [] });
    expect([await versionOf("web"), (await specOf("web")).replicas]).toEqual([`${to}`, to]);
  }
  expect((await attempt(`${undo} --to 9`)).errors).toContain("has no release 9");
  await expect(undoRelease(client, shop, { from: 2, to: 1 })).rejects.toThrow("has a newer release");
});

test("an apply that was cut off is skipped as a target, and a repeated undo finishes the work", async () => {
  const both = (version: number) => [service("web", version), service("worker", version)];
  await run(apply, ...both(1));
  await cutOff("declare", apply, ...both(2));
  await run(apply, ...both(3));
  await cutOff("steer", undo);
  expect([await versionOf("web"), await versionOf("worker")]).toEqual(["1", "3"]);
  await run(undo);
  expect(await versionOf("worker")).toBe("1");
  expect(await outcomes()).toHaveLength(4);
});

test("a release whose undo was cut off is not the target of a later undo", async () => {
  const both = (version: number) => [service("web", version), service("worker", version)];
  for (const version of [1, 2]) await run(apply, ...both(version));
  await cutOff("steer", undo);
  await run(apply, ...both(3));
  await run(undo);
  expect([await versionOf("web"), await versionOf("worker")]).toEqual(["1", "1"]);
});

test.each([
  ["a refused declaration", "", [service("db", 2, "guarantee: exclusive")], 1],
  ["a failed migration", "", [migration(2, 9), service("db", 2, afterMigration)], 1],
  ["a new service that keeps crashing", " --prune", [service("new", 2, crashes)], 1],
  [
    "a timeout",
    " --timeout 100ms",
    [migration(2).replace("job,", "web,"), service("db", 2, afterMigration)],
    4,
  ],
])("--atomic undoes the release after %s", async (_name, flags, files, code) => {
  await run(`${apply} --atomic`, service("web", 1), service("db", 1));
  const result = await attempt(`${apply} --atomic${flags}`, service("web", 2), ...files);
  expect(result).toMatchObject({ code, errors: expect.stringContaining("the release was undone") });
  expect([await versionOf("web"), await versionOf("db"), (await view("db")).heldUpdate]).toEqual([
    "1",
    "1",
    undefined,
  ]);
  expect(await outcomes()).toEqual(["succeeded", "failed", "succeeded"]);
});

test("--atomic names its deadlines once, unless nothing has changed or the output is JSON", async () => {
  const first = await run(`${apply} --atomic`, service("web", 1));
  expect(first.match(/not complete within 10m \(--timeout\).*readyWithin.*5m/g)).toHaveLength(1);
  expect(await run(`${apply} --atomic`, service("web", 1))).not.toContain("--timeout");
  expect(await run(`${apply} --atomic --timeout 90s`, service("web", 2))).toContain("within 90s");
  expect(await run(`${apply} --atomic --json`, service("web", 3))).not.toContain("--timeout");
});

test("--atomic runs no migration if a later service asks for a taken port", async () => {
  const port = "ports: ['8080:80']";
  await run("apply -f - -n other --wait", service("rival", 1, port));
  await run(`${apply} --wait`, migration(1), service("web", 1, afterMigration));
  const result = await attempt(`${apply} --atomic`, migration(2), service("web", 2, afterMigration, port));
  expect(result).toMatchObject({ code: 1, errors: expect.stringContaining("is taken by other/rival") });
  expect(await versionOf("migrate")).toBe("1");
  expect(await outcomes()).toHaveLength(1);
});

test("--atomic moves a port between two services of the release", async () => {
  const port = "ports: ['8080:80']";
  await run(`${apply} --wait`, service("new", 1), service("old", 1, port));
  await run(`${apply} --atomic`, service("new", 1, port), service("old", 1));
});

test("a taken port is not reported as no change if the apply has run a migration", async () => {
  const port = "ports: ['8080:80']";
  await run("apply -f - -n other --wait", service("rival", 1, port));
  const { out, errors } = await attempt(`${apply} --wait`, migration(1), service("web", 1, port));
  expect(out).toContain("migrate: job completed");
  expect(errors).toContain("is taken by other/rival");
  expect(errors).not.toContain("nothing was changed");
});

test.each(["history shop", "undo shop", "history shop -n shop"])(
  "rollout %s recognizes an application without releases, as in a restored fleet",
  async (words) => {
    await run(`${apply} -n shop`, service("web", 1));
    await client.documents.delete({ ...historyKey, namespace: "shop" });
    expect((await attempt(`rollout ${words}`)).errors).toMatch(/application shop\/shop has no/);
  },
);

test("Ctrl-C undoes an atomic release, including the writes of an attempt that was cut off", async () => {
  await run(apply, service("web", 1));
  const files = [service("web", 2), service("new", 2, "after: {absent: ready}")];
  await cutOff("declare", apply, ...files);
  const abort = new AbortController();
  const applying = runAgainst(node.socketPath, `${apply} --atomic`.split(" "), fileOf(...files), {
    interrupted: abort.signal,
  });
  await waitFor("the last write", () => view("new").catch(() => undefined));
  abort.abort();
  expect((await applying).code).toBe(130);
  expect(await versionOf("web")).toBe("1");
});

test("a failed atomic installation is stopped, and the corrected files then install", async () => {
  const files = (code: number) => [service("db", 1), migration(1, code), service("web", 1, afterMigration)];
  expect((await attempt(`${apply} --atomic`, ...files(9))).code).toBe(1);
  expect([(await view("db")).desired, (await view("web")).desired]).toEqual([0, 0]);
  await run(`${apply} --atomic`, ...files(0));
  expect((await view("web")).running).toBe(1);
  expect((await attempt(undo)).errors).toContain("has no earlier release");
});

test("an undo of a rename creates the pruned deployment again, with its port and secret file", async () => {
  const fields = ['ports: ["8080:80"]', "files: [{path: /key, content: hunter2, secret: true}]"];
  await run(`${apply} --wait`, service("old", 1, ...fields));
  const before = await specOf("old");
  await run(`${apply} --prune --wait`, service("new", 2, ...fields));
  expect((await client.documents.get(historyKey))?.content).not.toContain("hunter2");
  expect(await imagesOfPrunedDeployments(node.agent.documents)).toEqual([
    expect.stringMatching(/^web@sha256:/),
  ]);
  await run(`${undo} --wait`);
  expect([await specOf("old"), (await view("new")).desired]).toEqual([before, 0]);
  await run(`${apply} --prune --wait`, service("new", 3, ...fields));
  await run(`${undo} --wait`);
  const events = await run("events new");
  expect(events).toMatch(/rollback to version \d+: 0 replicas/);
});

test("an undo restores Kubernetes objects, and keeps the current value of a Secret", async () => {
  const files = (value: string) => [
    deployment("web", "envFrom: [{configMapRef: {name: app}}, {secretRef: {name: db}}]", value.length),
    object("ConfigMap", "app", `data: {MODE: ${value}}`),
  ];
  await run(apply, ...files("a"), secret("first"));
  await run(apply, ...files("bb"), secret("second"), object("ConfigMap", "extra"), deployment("new"));
  expect(await run(undo)).toContain("not undone: default/Secret.db");
  expect(await run("plan -f - --application shop", ...files("a"), secret("second"))).toContain("3 unchanged");
  expect(await run("document ls")).not.toContain("extra");
  expect((await view("new")).desired).toBe(0);
});

test("a viewer reads the history without earlier states, and cannot undo", async () => {
  for (const value of ["private", "other"])
    await run(apply, object("ConfigMap", "app", `data: {A: ${value}}`));
  const viewer = userAt(node, { name: "viewer", role: "viewer" });
  const [first, second] = await readReleases(client, shop);
  expect(second?.changes).toEqual([{ name: "ConfigMap.app", action: "change", fields: ["data.A"] }]);
  expect<unknown>(await readReleases(viewer.client, shop)).toEqual([
    first,
    { ...second, changes: [{ name: "ConfigMap.app", action: "change", fields: [] }] },
  ]);
  expect((await viewer.client.documents.get(historyKey))?.content).not.toContain("private");
  expect((await viewer.muster(undo)).errors).toContain("requires the deployer role");
  await viewer.close();
});

test("an operator undoes entries that an editor could have altered with an editor's permissions", async () => {
  const files = (version: number) => [service("web", version), service("agent", version, "privileged: true")];
  for (const version of [1, 2]) await run(apply, ...files(version));
  const editor = userAt(node, { name: "editor", role: "editor", namespaces: ["default"] });
  expect(await editor.muster(apply, service("web", 3))).toMatchObject({ code: 0 });
  await editor.close();
  await run(apply, ...files(4));
  await run(`${undo} --to 3`);
  expect((await attempt(`${undo} --to 1`)).errors).toMatch(
    /an editor has written the release history.* default\/agent/,
  );
  expect([await versionOf("web"), await versionOf("agent")]).toEqual(["3", "2"]);
});

test("without a writable history, --atomic changes nothing and a plain apply warns", async () => {
  using _full = spyOn(node.agent.documents, "put").mockResolvedValue(
    refused({ code: "no-quorum", message: "no quorum" }),
  );
  expect((await attempt(`${apply} --atomic`, service("web", 1))).errors).toContain("nothing was applied");
  expect(await client.deployments(undefined)).toEqual([]);
  expect(await run(apply, service("web", 1))).toContain("cannot record the release");
  expect(JSON.parse(await run(`${apply} --json`, service("web", 2)))[0].notes).toContainEqual(
    expect.stringContaining("cannot record"),
  );
});

test("concurrent applies get separate releases, which no backup has and a deletion removes", async () => {
  await Promise.all(["a", "b"].map((name) => run(apply, service(name, 1))));
  await run("delete a");
  expect(await outcomes()).toHaveLength(2);
  expect((await savedDocuments(client.documents, false)).documents).toEqual([]);
  await run("delete b");
  expect(await outcomes()).toEqual([]);
});

test("a second undo of one deployment warns that it restores the undone version", async () => {
  for (const version of [1, 2]) await run("apply -f - --wait", service("web", version));
  expect(await run("rollout undo web")).not.toContain("already rolled back");
  expect(await run("rollout undo web")).toContain("returns to version 2 (web), which was undone");
  for (const command of ["rollout undo web worker", "rollout undo --all", "apply -f - --atomic"])
    expect(await attempt(command, service("web", 1))).toMatchObject({
      code: 2,
      errors: expect.stringContaining("--application NAME"),
    });
});

test("more failed releases than the history holds do not displace the last good one", async () => {
  await run(apply, service("web", 1));
  await run(apply, service("web", 2));
  const failed = { atMs: 0, outcome: "failed", ...combined([]) } as const;
  await updateHistory(client, shop, (history) => [
    ...history.map((one) => (one.number === 2 ? { ...one, outcome: failed.outcome } : one)),
    ...Array.from({ length: 12 }, (_, at) => ({ ...failed, number: at + 3 })),
  ]);
  expect(await run(undo)).toContain("returning to release 1, as release 15");
  expect([await versionOf("web"), (await outcomes()).length]).toEqual(["1", 10]);
});

test("missing replicas do not change the outcome of an old release", async () => {
  await run(`${apply} --wait`, service("web", 1));
  await run("apply -f -", service("web", 1, "replicas: 2", "place: {on: [disk=absent]}"));
  expect(await outcomes()).toEqual(["in-progress"]);
  await updateHistory(client, shop, (history) => history.map((one) => ({ ...one, atMs: 0 })));
  expect(await outcomes()).toEqual(["succeeded"]);
});

test("an undo restores a reloaded config, autoscaling and a schedule, which create no version", async () => {
  const files = (value: number, count: string) => [
    service(
      "web",
      1,
      count,
      "resources: {cpu: 0.1}",
      `configs: {page: {content: "${value}"}}`,
      "files: [{path: /page, from: page, reload: none}]",
    ),
    `{name: report, image: job, job: {schedule: "0 0 1 ${value} *"}}`,
  ];
  await run(apply, ...files(6, "replicas: 1"));
  await run(apply, ...files(7, "scale: {min: 2, max: 3, cpu: 50%}"));
  await run(undo);
  expect(await run("plan -f - --application shop", ...files(6, "replicas: 1"))).toContain("2 unchanged");
});

test("a release whose replicas are ready has succeeded if the next one comes within its watch time", async () => {
  const watched = (version: number) => service("web", version).replace("10ms", "10m");
  await run(apply, watched(1));
  await waitFor("the replica is ready", async () => (await view("web")).running > 0);
  expect(await outcomes()).toEqual(["in-progress"]);
  await run(apply, watched(2));
  expect((await outcomes())[0]).toBe("succeeded");
});

test("--atomic does not undo an earlier release of the same files whose command was killed", async () => {
  const files = [service("web", 1), service("db", 1)];
  await run(`${apply} --atomic`, ...files);
  await updateHistory(client, shop, (all) => all.map((one) => ({ ...one, outcome: "in-progress", atMs: 0 })));
  await run("scale web 2");
  await cutOff("declare", `${apply} --atomic`, ...files);
  expect([(await view("web")).desired, (await view("db")).desired]).toEqual([2, 1]);
});

test("an undo that another request reverts is listed as replaced", async () => {
  for (const version of [1, 2]) await run(`${apply} --wait`, service("web", version));
  expect(await run(`${undo} --wait`)).toContain("the undo is complete");
  await run("rollout undo web --wait");
  expect((await outcomes()).at(-1)).toBe("replaced");
});

test("an application is found without access to the default namespace, and behind a deployment of its name", async () => {
  await run(`${apply} -n shop`, service("shop", 1));
  const editor = userAt(node, { name: "editor", role: "editor", namespaces: ["shop", "blog"] });
  expect((await editor.muster("rollout history shop")).out).toContain("RELEASE");
  await editor.close();
  expect(await run("rollout history shop/shop")).toContain("--application shop -n shop");
});

test("a renamed service never shares its volume with its predecessor, also after an undo", async () => {
  const mount = "mounts: [{volume: data, target: /data, shared: true}]";
  await run(`${apply} --wait`, service("old", 1, mount));
  const declare = client.declare.bind(client);
  const overlaps: string[] = [];
  using _spy = spyOn(MusterClient.prototype, "declare").mockImplementation(async (spec, options) => {
    const other = await view(spec.name === "old" ? "new" : "old").catch(() => undefined);
    if (spec.replicas > 0 && other !== undefined && other.replicas.length > 0) overlaps.push(spec.name);
    return declare(spec, options);
  });
  for (const _round of [1, 2]) {
    await run(`${apply} --prune --wait`, service("new", 1, mount));
    expect(await run(`${undo} --wait`)).toContain("default/new is stopped");
  }
  await run(`${undo} --to 4 --wait`);
  expect(overlaps).toEqual([]);
});

test.if(isLong)("a host name always has a ready replica while an undo returns it", async () => {
  const host = "hosts: [{host: shop.example.org, port: 80}]";
  await run(`${apply} --wait`, service("old", 1, host));
  await run(`${apply} --prune --wait`, service("new", 1, host));
  const declare = client.declare.bind(client);
  const ready: number[] = [];
  using _spy = spyOn(MusterClient.prototype, "declare").mockImplementation(async (spec, options) => {
    if (spec.name === "new") ready.push((await view("old").catch(() => undefined))?.running ?? 0);
    return declare(spec, options);
  });
  await run(undo);
  expect([new Set(ready), (await view("new")).desired]).toEqual([new Set([1]), 0]);
});

test("an unreadable history is not reported as a missing deployment", async () => {
  await client.documents.put({ ...historyKey, content: "{" }, {});
  expect((await attempt(undo)).errors).toContain("the release history of default/shop is not valid");
});

test("an undo that was awaited stays listed as succeeded while replicas are missing", async () => {
  for (const version of [1, 2]) await run(`${apply} --wait`, service("web", version, "place: {perNode: 1}"));
  await run(`${undo} --wait`);
  await run("scale web 2");
  expect((await outcomes()).at(-1)).toBe("succeeded");
});

test.each([undo, "--atomic"])("%s skips a release whose image was missing", async (command) => {
  using _unchecked = uncheckedImages();
  await run(`${apply} --wait`, service("web", 1));
  await run(apply, service("web", 2).replace("image: web", "image: absent"));
  await waitFor("the missing image", async () => (await run("ps")).includes("update is blocked"));
  await attempt(command === undo ? apply : `${apply} --atomic`, service("web", 3), migration(3, 9));
  if (command === undo) await run(undo);
  expect([await versionOf("web"), (await outcomes())[1]]).toEqual(["1", "failed"]);
});

test.each(["scale web 2", "delete web"])(
  "a release that ran stays the target of an undo after %s",
  async (command) => {
    const web = service("web", 1, "place: {perNode: 1}");
    await run(`${apply} --wait`, service("db", 1));
    await run(`${apply} --wait`, service("db", 2), web);
    await waitFor("the end of the rollout", async () => (await view("web")).rollout?.status === "done");
    await run(command);
    await run(apply, service("db", 3));
    await run(undo);
    expect(await versionOf("db")).toBe("2");
  },
);

test("a release has failed if its new deployment never got its image", async () => {
  using _unchecked = uncheckedImages();
  await run(`${apply} --wait`, service("db", 1));
  await run(apply, service("db", 1), service("web", 1).replace("image: web", "image: absent"));
  await waitFor("the missing image", async () => (await outcomes())[1] === "failed");
  await run(apply, service("db", 1), service("web", 1));
  expect((await outcomes())[1]).toBe("failed");
});

test("--atomic undoes no deployment that it did not change", async () => {
  using _unchecked = uncheckedImages();
  await run(`${apply} --wait`, service("db", 1), service("web", 1));
  await run(apply, service("db", 2), service("web", 2).replace("image: web", "image: absent"));
  await waitFor("the missing image", async () => (await outcomes())[1] === "failed");
  await attempt(`${apply} --atomic`, service("db", 2), service("web", 3), migration(3, 9));
  expect(await versionOf("db")).toBe("2");
});
