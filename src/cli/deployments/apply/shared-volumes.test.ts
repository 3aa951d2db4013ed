/** Tests shared replicated volumes in Compose files and manifests. An editor runs every command. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { userAt, type User } from "../../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { mountedAt } from "../../../../test/mounted-files.ts";
import { exitCodes } from "../../terminal/failure.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { waitFor } from "../../../../test/wait-for.ts";

let node: MemoryNode;
let editor: User;
beforeEach(async () => {
  node = await createMemoryNode({ nodes: 3 });
  editor = userAt(node, { name: "editor", role: "editor", namespaces: ["shop"] });
});
afterEach(() => editor.close().then(() => node.close()));

const copies = "x-muster-copies: 2";
const service = (name: string, more = ""): string =>
  `${name}: {image: web, restart: always, volumes: ["uploads:/data"], ${more}}`;
const project = (keys: string, ...services: readonly string[]): string =>
  `name: shop\nservices:\n  ${services.join("\n  ")}\nvolumes: {uploads: {${keys}}}\n`;
const both = [service("web", "scale: 2"), service("worker", "depends_on: [web]")];
const blog = (keys: string): string => project(keys, service("blog")).replace("shop", "blog");
const volume = (name: string, more = ""): string => `---\n{volume: ${name}, copies: 2, ${more}}\n`;
const user = (name: string, volumes: readonly string[], more = ""): string =>
  `---\n{name: ${name}, image: web, mounts: [${volumes.map((one) => `{volume: ${one}, target: /${one === "uploads" ? "data" : one}, shared: true}`).join()}], ${more}}\n`;

async function run(words: string, input: string | undefined, code = 0): Promise<string> {
  const result = await editor.muster(`-n shop ${words}`, input);
  const text = result.out + result.errors;
  expect(result.code, text).toBe(code);
  expect(text).not.toMatch(/[^"]volume--/);
  return text;
}

/** Also checks that a second apply would change nothing. */
async function apply(file: string, flags = ""): Promise<string> {
  const text = await run(`apply -f - --wait --timeout 20s ${flags}`.trim(), file);
  await run(`plan -f - ${flags}`.trim(), file);
  return text;
}

const refusal = (file: string, flags = "") => run(`apply -f - ${flags}`.trim(), file, exitCodes.refused);
const holder = async (name: string) =>
  (await editor.client.inspect({ namespace: "shop", name: `volume--${name}` })).spec;
const write = () => mountedAt(node, "/data")[0]?.write("photo", "cat");

const undo = "rollout undo --application shop --to 1 --wait --timeout 20s";

/** Returns the number of running replicas, or undefined for a deployment that does not exist. */
async function replicasOf(...names: readonly string[]): Promise<readonly (number | undefined)[]> {
  const views = (await editor.client.deployments("shop")).filter(isKnown);
  return names.map((name) => views.find((view) => view.name === name && view.status === "active")?.running);
}

function expectData(kind: "plain" | "replicated", containers: number): void {
  const seen = mountedAt(node, "/data").map((one) => [one.isReplicated, one.read("photo")]);
  expect(seen).toEqual(Array.from({ length: containers }, () => [kind === "replicated", "cat"]));
}

test("one apply converts a volume to a replicated one, and one converts it back", async () => {
  const services = [
    ...both,
    `backup: {image: job, volumes: ["uploads:/data:ro"], x-muster-schedule: "@daily"}`,
  ];
  await apply(project("", ...services));
  await write();
  for (const keys of [copies, ""]) {
    const file = project(keys, ...services);
    expect(await run("plan -f -", file, exitCodes.changes)).toContain("all users of the volume stop once");
    await apply(file, "--prune");
    expectData(keys === copies ? "replicated" : "plain", 3);
    await run("runs begin backup --wait", undefined);
  }
});

test.each([
  ["plain", "replicated", "", copies],
  ["replicated", "plain", copies, ""],
] as const)(
  "an undo recreates the pruned user of a %s volume that is now %s",
  async (_was, now, before, after) => {
    await apply(project(before, service("a")));
    await write();
    for (const keys of [before, after]) await apply(project(keys, service("b")), "--prune");
    expect(await run(undo, undefined)).toContain("shop/a is created again, and mounts its shared volumes as");
    expect(await replicasOf("a", "b")).toEqual([1, 0]);
    expectData(now, 1);
  },
);

test("an undo recreates a pruned volume with its user, unless the volume has become plain", async () => {
  await apply(project(copies, service("a")));
  await write();
  await apply("name: shop\nservices: {other: {image: web}}\n", "--prune");
  await run(undo, undefined);
  expectData("replicated", 1);
  await apply("name: shop\nservices: {other: {image: web}}\n", "--prune");
  await apply(project("x-muster-copies: 1", service("b")), "--prune");
  expect(await run(undo.replace("--to 1", "--to 3"), undefined)).toContain("uploads stays a plain volume");
  expectData("plain", 1);
});

test("--atomic returns from a failed release that renames a service and replicates its volume", async () => {
  await apply(project("", service("a")));
  await write();
  const broken = project(copies, service("b"), `c: {image: web, restart: always, entrypoint: [exit, "1"]}`);
  expect(await run("apply -f - --atomic --prune", broken, 1)).toContain("shop/a is created again");
  await waitFor("a runs", async () => (await replicasOf("a", "b")).join() === "1,0");
  expect(mountedAt(node, "/data").map((one) => one.read("photo"))).toEqual(["cat"]);
});

test.each([
  ["the storage of its volume uploads has changed", service("a"), project("", service("b", copies))],
  [
    "would stay behind",
    service("a").replace('"uploads:/data"', '"uploads:/data", /own'),
    project(copies, service("b")),
  ],
  [
    "may be on machines where it cannot run",
    service("a", "deploy: {placement: {constraints: [node.hostname!=n3]}}"),
    project(copies, service("b")),
  ],
])("an undo stops nothing if the pruned service cannot reach the data: %s", async (reason, first, last) => {
  await apply(project("", first));
  await write();
  for (const file of [project("", service("b")), last]) await apply(file, "--prune");
  expect(await run(undo, undefined, 1)).toContain(reason);
  expect(await replicasOf("a", "b")).toEqual([undefined, 1]);
  expectData("replicated", 1);
});

test("an undo does not roll back to a mount of a volume that was replicated since", async () => {
  const bare = "a: {image: web, restart: always, deploy: {update_config: {order: stop-first}}}";
  await apply(project("", service("a")));
  await write();
  for (const keys of ["", copies]) await apply(project(keys, bare, service("b")));
  expect(await run(undo, undefined, 1)).toContain("shop/a keeps its new version, because the storage");
  expectData("replicated", 1);
  // The rollback of one deployment is accepted, and waits without stopping the replica.
  await run("rollout undo a --wait --timeout 1s", undefined, 4);
  expect(await replicasOf("a", "b")).toEqual([1, 1]);
});

test("an undo starts no pruned service beside a successor that keeps running", async () => {
  const once = (version: number) => `c: {image: web, restart: "no", environment: [V=${version}]}`;
  await apply(project("", service("a"), once(1)));
  await apply(project("", service("b"), once(2)), "--prune");
  expect(await run(undo, undefined, 1)).toContain("shop/a is not started, because b still writes");
  expect(await replicasOf("a", "b")).toEqual([undefined, 1]);
});

test("a service that is renamed, also during a conversion, keeps the data", async () => {
  await apply(project("", service("a")));
  await write();
  for (const [keys, name] of [
    [copies, "b"],
    [copies, "c"],
    ["", "d"],
  ] as const) {
    await apply(project(keys, service(name)), "--prune");
    expectData(keys === copies ? "replicated" : "plain", 1);
  }
});

test("a user that is pruned does not block a conversion", async () => {
  await apply(project("", ...both, service("old")));
  await write();
  await apply(project(copies, ...both), "--prune");
  await apply(project("", service("web")), "--prune");
  expectData("plain", 1);
});

test("another project can mount the volume, but cannot convert it", async () => {
  await apply(project(copies, service("web")));
  await write();
  await apply(blog(""), "--prune");
  expectData("replicated", 2);
  expect(await refusal(blog("x-muster-copies: 1"))).toContain("belongs to the application shop");
  expect(await refusal(project("", service("web")))).toContain("leaves out some of its users: blog");
  expect(await run("delete -f - --wait", project(copies, service("web")))).toContain("still mounted by blog");
  expectData("replicated", 1);
});

test("a conversion is refused if the apply selects only some users", async () => {
  await apply(project("", ...both));
  expect(await refusal(project(copies, ...both), "web")).toContain("leaves out some of its users: worker");
});

test("a deleted project gets its data back", async () => {
  const file = project(copies, service("web"));
  await apply(file);
  await write();
  await run("delete -f - --wait", file);
  await apply(file);
  expectData("replicated", 1);
  await run("delete -f - --wait", file);
  expect(await refusal(project("", service("web")))).toContain("copies of a deleted replicated volume");
  expect(await refusal(project("", service("web", copies)))).toContain("would start with an empty volume");
  expect(await apply(project("x-muster-copies: 1", service("web")))).not.toContain("volume rm");
  expectData("plain", 1);
});

test("x-muster-copies moves between a service and its volume only by way of a plain volume", async () => {
  const [onService, onVolume] = [project("", service("web", copies)), project(copies, service("web"))];
  await apply(onService);
  await write();
  expect(await refusal(project(copies, service("renamed")))).toContain("would start empty");
  for (const [step, goal] of [
    ["", onVolume],
    ["x-muster-copies: 1", onService],
  ] as const) {
    expect(await refusal(goal, "--prune")).toContain("apply twice");
    await apply(project(step, service("web")));
    await apply(goal);
    expectData("replicated", 1);
  }
});

test("a deployment's own volume must be shared before it is replicated", async () => {
  await run("run web --wait -v uploads:/data", undefined);
  await write();
  const file = volume("uploads") + user("web", ["uploads"]);
  expect(await refusal(file)).toContain("apply twice");
  await run("delete web --yes --wait", undefined);
  expect(await refusal(file)).toContain("belongs to the deployment web");
  await apply(user("web", ["uploads"]));
  await apply(file);
  expectData("replicated", 1);
});

test("pruning keeps a mounted volume, and keeps the data of an unmounted one", async () => {
  const prune = "--prune --application shop";
  const file = user("web", ["uploads"]) + volume("uploads");
  await apply(file, prune);
  await write();
  expect(await apply(user("web", ["uploads"]), prune)).toContain("still mounted by web");
  expect(await run(`plan -f - ${prune}`, user("web", []), exitCodes.changes)).toContain(
    "uploads: unmount, the data is kept",
  );
  await apply(user("web", []), prune);
  await apply(file, prune);
  expectData("replicated", 1);
});

test("a user in another file groups and constrains the volumes, until it drops a mount", async () => {
  const first =
    volume("uploads", "place: {on: [zone!=x]}") +
    user("web", ["uploads"], "replicas: 2, resources: {memory: 32Mi}");
  await apply(first);
  const second =
    volume("assets") + user("worker", ["assets", "uploads"], "place: {on: [node!=n1, runs=web]}");
  await apply(second);
  await run("plan -f -", first);
  const place = { on: ["node!=n1", "zone!=x"] };
  expect(await holder("assets")).toMatchObject({ place, holder: { beside: "uploads" } });
  expect(await holder("uploads")).toMatchObject({
    place,
    holder: { followers: ["assets"], userResources: { memoryBytes: 2 ** 26 } },
  });
  expect(await refusal(user("other", ["assets"], "place: {on: [node=n1]}"))).toContain(
    "both node=n1 of other and node!=n1 of worker",
  );
  await apply(user("worker", ["assets"]));
  expect((await holder("assets")).holder).toEqual({});
  expect((await holder("uploads")).place).toEqual({ on: ["zone!=x"] });
});

test("scale updates the capacity that a volume seeks, as apply does", async () => {
  const file = (replicas: number): string =>
    volume("uploads") + user("web", ["uploads"], `replicas: ${replicas}, resources: {memory: 32Mi}`);
  await apply(file(1));
  expect(await run("scale web 3", undefined)).not.toContain("note");
  expect((await holder("uploads")).holder?.userResources?.memoryBytes).toBe(3 * 2 ** 25);
  await run("plan -f -", file(3));
});

test("exported manifests change nothing", async () => {
  const file = project(`${copies}, x-muster-storage: 1Gi, x-muster-sync-every: off`, ...both);
  await apply(file);
  for (const words of ["manifest -f -", "inspect web --manifest", "inspect uploads --manifest"]) {
    const exported = await run(words, file);
    await run("plan -f -", exported);
  }
});

test("a plan states the price of a fast failover", async () => {
  const file = project(`${copies}, x-muster-failover: fast`, service("web"));
  expect(await run("plan -f -", file, exitCodes.changes)).toMatch(
    /volume shop\/uploads: create.*\n  fast failover has a price/,
  );
  await apply(file);
  expect((await holder("uploads")).failover).toBe("fast");
});

test("a volume grows, but does not shrink", async () => {
  const sized = (size: string): string => project(`${copies}, x-muster-storage: ${size}`, service("web"));
  const [entry] = JSON.parse((await editor.muster("apply -f - --wait --json", sized("1Gi"))).out);
  expect(entry.volume).toEqual({ name: "uploads", copies: 2, storageBytes: 2 ** 30 });
  expect(await run("plan -f -", sized("2Gi"), exitCodes.changes)).toContain("storage: 1Gi -> 2Gi");
  expect(await run("plan -f -", sized("512Mi"), exitCodes.refused)).toContain("cannot shrink");
  expect(await refusal(sized("512Mi"))).toContain("cannot shrink");
});

test("muster run mounts the volume with --from, and warns of an own volume with its name", async () => {
  await apply(project(copies, service("web")));
  await run("run --from web --entrypoint exit -- 0", undefined);
  expect(await run("run web --name other -v uploads:/x", undefined)).toContain("not the replicated volume");
});

test("a new deployment cannot take the name of a holder", async () => {
  await apply(user("volume--y", []));
  await apply(volume("x"));
  expect(await refusal(user("volume--x", []))).toContain("needs for the replicated volume x");
});
