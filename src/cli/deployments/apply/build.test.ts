/** Which build a deployment runs after `apply --build`, with an in-memory fleet and a script as Docker. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { runAgainst } from "../../testing/cli-harness.ts";
import { userAt } from "../../../../test/callers.ts";

const docker = '#!/bin/sh\nif [ "$1" = save ]; then printf %s "$ARCHIVE" >image.tar; fi\n';
let node: MemoryNode;
let saved: string;

beforeEach(async () => {
  node = await createMemoryNode();
  writeFileSync(join(node.directory, "docker"), docker, { mode: 0o755 });
  await node.muster("image pull deaf");
  saved = (await node.muster("image save deaf")).out.replace("/deaf", "/web");
  compose();
});
afterEach(() => node.close());

const archive = (build: string): string => saved.replace('"env":[]', `"env":["BUILD=${build}"]`);

function compose(keys = "", services = ""): void {
  const web = `web: {image: "app:1", build: ., deploy: {update_config: {monitor: 1s}}, ${keys}}`;
  writeFileSync(join(node.directory, "compose.yaml"), `name: shop\nservices: {${web}, ${services}}`);
}

function muster(words: string, build = "") {
  const file = /^(apply|plan)/.test(words) ? ["-f", join(node.directory, "compose.yaml")] : [];
  const env = { PATH: node.directory, ARCHIVE: archive(build) };
  return runAgainst(node.socketPath, [...words.split(" "), ...file], archive(build), { env });
}

/** Returns the builds of all running containers, sorted. */
async function buildsAfter(words: string, build = ""): Promise<string> {
  expect(await muster(`${words} --wait`, build)).toMatchObject({ code: 0 });
  return node.world
    .node(1)
    .machine.all()
    .filter(({ status }) => status.phase === "running")
    .map(({ spec }) => spec.env.find((line) => line.startsWith("BUILD="))?.slice(6) ?? "")
    .toSorted()
    .join();
}

test("production keeps its build after a build for staging", async () => {
  await buildsAfter("apply --build -n shop", "released");
  await buildsAfter("apply --build -n staging", "untested");
  expect(await buildsAfter("restart shop/web")).toBe("released,untested");
  expect(await muster("plan -n shop --pull always")).toMatchObject({ code: 0 });
  compose("environment: {A: b}", 'worker: {image: "app:1"}');
  expect(await buildsAfter("apply -n shop")).toBe("released,released,untested");
  expect(await buildsAfter("restart shop/web --pull always")).toBe("released,released,untested");
});

test("a namespace's first deployment gets neither the build nor the load of another namespace", async () => {
  await buildsAfter("apply --build -n staging", "untested");
  await muster("image load - --name app:1", "default");
  const { code, errors } = await muster("apply -n shop");
  expect([code, errors]).toEqual([
    1,
    expect.stringContaining("docker save app:1 | muster image load -n shop -"),
  ]);
  await muster("image load - -A --name app:1", "shared");
  expect(await buildsAfter("apply -n shop")).toBe("shared,untested");
  expect((await muster("image ls --loaded")).out).toMatch(/^app:1 .* amd64 +\* +n1$/m);
});

test("a deployment is not deleted for a successor whose image only another namespace has", async () => {
  const apply = (service: string) =>
    node.muster("apply -f - --prune", `name: shop\nservices: {${service}, ports: ["8080:80"]}}`);
  await apply("old: {image: web");
  await muster("image load - --name app:1", "loaded");
  node.world.registry.isReachable = false;
  expect((await apply('new: {image: "app:1"')).errors).toContain("shop/new did not replace shop/old");
  await muster("image load - -n shop --name app:1", "loaded");
  expect(await apply('new: {image: "app:1"')).toMatchObject({ code: 0 });
});

test("an editor sees no image of another namespace, even under a tag of its own", async () => {
  await buildsAfter("apply --build -n shop", "released");
  await buildsAfter("apply --build -n staging", "untested");
  const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
  const seen = [await editor.client.images(), await editor.client.loadedImages()];
  expect(seen).toMatchObject([[], [{ namespaces: ["shop"], loads: [{}] }]]);
  expect(JSON.stringify(seen)).not.toMatch(/untested|staging/);
  expect(await editor.client.image("app:1").catch(String)).toContain("no deployment in your namespaces");
  await editor.close();
});

test("a restart takes an image load, and after a rollback only a repeated load", async () => {
  await buildsAfter("apply --build", "built");
  await muster("image load - -n shop --name app:1", "loaded");
  expect(await buildsAfter("restart shop/web")).toBe("loaded");
  expect(await buildsAfter("rollout undo shop/web")).toBe("built");
  expect((await muster("restart shop/web")).errors).toContain("was rolled back");
  expect(await buildsAfter("restart shop/web")).toBe("built");
  await muster("image load - -n shop --name app:1", "loaded");
  expect(await buildsAfter("restart shop/web")).toBe("loaded");
});

test("no prune removes the build of a deleted service that an undo creates again", async () => {
  compose("", 'worker: {image: "worker:1", build: .}');
  await buildsAfter("apply --build -n shop", "released");
  await buildsAfter("apply --build -n staging", "untested");
  compose();
  await buildsAfter("apply --prune -n shop");
  await muster("image prune --all");
  expect(await muster("image prune --loaded")).toMatchObject({ code: 0, out: "0 B freed\n" });
  expect(await buildsAfter("rollout undo --application shop -n shop")).toBe(
    "released,released,untested,untested",
  );
});

test("services with the same build share one export", async () => {
  compose("", "worker: {build: .}, cron: {build: .}");
  const { errors } = await muster("apply --build --wait", "one");
  expect([errors.match(/^exporting /gm)?.length, errors.match(/^loaded /gm)?.length]).toEqual([1, 3]);
  expect(await buildsAfter("apply --build", "two")).toBe("two,two,two");
});

test("a service without image needs --build only until it has a build", async () => {
  compose("", "worker: {build: .}, db: {image: web}");
  expect(await muster("apply db")).toMatchObject({ code: 0 });
  const file = join(node.directory, "compose.yaml");
  expect((await muster(`compose config --images -f ${file}`)).out).toContain("shop-worker");
  for (const command of ["apply", "plan", "apply worker"])
    expect((await muster(command)).errors).toMatch(/nothing was changed[^]*worker has no image/);
  expect(await buildsAfter("apply --build", "one")).toBe(",one,one");
  expect(await muster("plan")).toMatchObject({ code: 0 });
  compose("", "worker: {build: ., environment: {A: b}}, db: {image: web}");
  expect(await buildsAfter("apply")).toBe(",one,one");
  await muster("delete --all --yes --wait -n shop");
  expect(await buildsAfter("apply")).toBe(",one,one");
});

test("plan --build leaves a host's port open until the first build", async () => {
  compose("x-hosts: [shop.example.com]");
  expect((await muster("plan --build")).out).toContain("gets its port from the image, after the build");
  node.world.registry.exposedPorts.set("app:1", ["8080/tcp"]);
  await buildsAfter("apply --build", "first");
  expect(await muster("plan --build")).toMatchObject({ code: 0 });
});

test("a VOLUME that a new build adds gets a volume, which a plan before the next build keeps", async () => {
  await buildsAfter("apply --build", "first");
  saved = saved.replace('"env":[]', '"volumes":["/data"],"env":[]');
  await buildsAfter("apply --build", "second");
  expect((await muster("inspect shop/web --manifest")).out).toContain("own-data");
  compose("environment: {A: b}");
  const { out } = await muster("plan --build");
  expect([out.includes("env.A"), out.includes("mounts")]).toEqual([true, false]);
});
