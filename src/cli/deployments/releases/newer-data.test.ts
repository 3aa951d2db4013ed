/** Once another image has run on writable data, only a user goes back. */
import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { defined } from "../../../model/assert.ts";
import { mainContainer } from "../../../model/deployment/template.ts";

const node = await createMemoryNode({ images: ["next", "moving"] });
afterAll(() => node.close());

const waysBack = /muster rollout undo.*volume restore/;
const data = "mounts: [data:/data]";
const shared = "mounts: [{volume: files, target: /data, shared: true}]";
const crashes = "entrypoint: [exit, 3]";
let count = 0;

/** Returns the commands for a new namespace, whose deployment is `db`. */
function project() {
  const namespace = `n${++count}`;
  const run = async (words: string, input?: string): Promise<string> => {
    const { code, out, errors } = await node.muster(`-n ${namespace} ${words}`, input);
    return `${code} ${out}${errors}`;
  };
  const view = async (name = "db") => {
    const found = await node.agent.deployments.inspect({ namespace, name });
    return defined(found.ok ? found.value : undefined, "a view");
  };
  const apply = (fields: string, flags = "--wait", ...others: string[]) =>
    run(`apply -f - --application app ${flags}`, [`{name: db, ${fields}}`, ...others].join("\n---\n"));
  return {
    namespace,
    run,
    view,
    apply,
    container: async (name?: string) => mainContainer((await view(name)).spec.template),
    async start(fields: string, ...others: string[]): Promise<void> {
      expect(await apply(fields, "--wait", ...others)).toStartWith("0 ");
    },
    /** Applies a version that fails, and returns whether the deployment was rolled back. */
    async isRolledBack(fields: string, ...others: string[]): Promise<boolean> {
      await apply(fields, "--wait", ...others);
      const failure = await waitFor("the failure", async () => (await view()).rollout?.failure);
      return failure.templateHash !== (await view()).templateHash;
    },
  };
}

test("a new image that crashes on its volume stays, until a user goes back", async () => {
  const { start, apply, run, container } = project();
  await start(`image: web, ${data}`);
  const said = await apply(`image: next, ${crashes}, ${data}`);
  expect(said).toMatch(/^1 .*was not rolled back/s);
  for (const text of [said, await run("ps"), await run("events db")]) expect(text).toMatch(waysBack);
  expect((await container()).image).toBe("next");
  expect(await run("rollout undo db --wait")).toStartWith("0 ");
  expect((await container()).image).toBe("web");
});

test.each([
  ["a shared volume", shared, false],
  ["a bind mount", "mounts: [/srv/db:/data]", false],
  ["a volume, with an explicit rollback", `${data}, update: {onFailure: rollback}`, false],
  ["no volume", "env: {}", true],
  ["a read-only volume", "mounts: [data:/data:ro]", true],
  ["a cache", "mounts: [{volume: data, target: /data, cache: true}]", true],
])("a crashing image on %s is rolled back only if it cannot write data", async (_what, fields, expected) => {
  const { start, isRolledBack } = project();
  await start(`image: web, ${fields}`);
  expect(await isRolledBack(`image: next, ${crashes}, ${fields}`)).toBe(expected);
});

const containers = (main: string, other: string) => `containers: [{name: a, ${main}}, {name: b, ${other}}]`;
const withInit = (image: string, main = "") =>
  `initContainers: [{name: migrate, image: ${image}, entrypoint: [exit, 0], ${data}}], containers: [{name: a, image: ${image}, ${data}, ${main}}]`;

test.each([
  ["a changed setting", `image: web, ${data}`, `image: web, ${crashes}, ${data}`, true],
  ["an image that never starts", `image: web, ${data}`, `image: next, entrypoint: [none], ${data}`, true],
  [
    "a sidecar without the volume",
    containers(`image: web, ${data}`, "image: web"),
    containers(`image: web, ${data}`, `image: next, ${crashes}`),
    true,
  ],
  ["an init container that has run", withInit("web"), withInit("next", "entrypoint: [none]"), false],
  ["a switch to another volume", `image: web, ${data}`, `image: web, ${crashes}, mounts: [new:/data]`, false],
  [
    "a return that would split the volume",
    `image: web, ${data}`,
    `image: web, ${crashes}, replicas: 2`,
    false,
  ],
])("a failure after %s is rolled back only if the data is safe", async (_what, first, second, expected) => {
  const { start, isRolledBack } = project();
  await start(first);
  expect(await isRolledBack(second)).toBe(expected);
});

test("an image that never starts is not rolled back past one that has run", async () => {
  const { start, isRolledBack } = project();
  await start(`image: web, ${data}`);
  expect(await isRolledBack(`image: next, ${crashes}, ${data}`)).toBe(false);
  expect(await isRolledBack(`image: next, entrypoint: [none], ${data}`)).toBe(false);
});

test("a migration job on a shared volume counts as a run of the new image", async () => {
  const { namespace, start, isRolledBack } = project();
  const job = (image: string) =>
    `{name: migrate, image: ${image}, entrypoint: [exit, 0], job: {}, ${shared}}`;
  const after = `after: {${namespace}/migrate: ended}`;
  await start(`image: web, ${shared}, ${after}`, job("web"));
  expect(await isRolledBack(`image: next, entrypoint: [none], ${shared}, ${after}`, job("next"))).toBe(false);
});

test("a moved tag counts as another image", async () => {
  const { start, run, view } = project();
  await start(`image: moving, ${data}`);
  const config = { entrypoint: ["exit", "3"], command: [], env: [], workingDirectory: "/", user: "" };
  node.world.registry.publish("moving", config);
  expect(await run("restart db --pull always --wait")).toMatch(waysBack);
  expect((await view()).rollout?.failure?.templateHash).toBe((await view()).templateHash);
});

test("--atomic undoes the other services, and names both ways back for the one with data", async () => {
  const { start, apply, run, container } = project();
  await start(`image: web, ${data}`, "{name: web, image: web}");
  const said = await apply(`image: next, ${crashes}, ${data}`, "--atomic", "{name: web, image: next}");
  expect(said).toMatch(/^1 .*db.* keeps its new version, which may have changed the data/s);
  expect(said).toMatch(waysBack);
  expect([(await container()).image, (await container("web")).image]).toEqual(["next", "web"]);
  expect(await run("rollout undo db --wait")).toStartWith("0 ");
});

test("--atomic keeps a working new image on its data when another service fails", async () => {
  const { start, apply, container } = project();
  await start(`image: web, ${data}`, "{name: web, image: web}");
  expect(await apply(`image: next, ${data}`, "--atomic", `{name: web, image: next, ${crashes}}`)).toMatch(
    waysBack,
  );
  expect([(await container()).image, (await container("web")).image]).toEqual(["next", "web"]);
});

test("--atomic starts no renamed predecessor on the volume of a new image", async () => {
  const { start, run } = project();
  await start(`image: web, ${shared}`);
  const renamed = `{name: store, image: next, ${crashes}, ${shared}}`;
  expect(await run("apply -f - --application app --atomic --prune", renamed)).toContain(
    "store may have changed its data",
  );
  expect(await run("inspect db")).toStartWith("1 ");
});

test("the API refuses a rollback to other data", async () => {
  const { namespace, start } = project();
  await start(`image: web, ${data}`);
  await start("image: web, mounts: [new:/data]");
  const { deployments } = node.agent;
  const key = { namespace, name: "db" };
  const refusal = { error: { message: expect.stringContaining("has switched it to other data") } };
  expect(await deployments.steer(key, { kind: "undo" }, { requestId: "undo" })).toMatchObject(refusal);
  expect(await deployments.dryRunRollback(key, 1)).toMatchObject(refusal);
});
