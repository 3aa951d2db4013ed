/** Commands in the folder of a Compose project that has edits which are not applied. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode, MemoryRuntime, type MemoryNode } from "../../../test/memory-node.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { defined } from "../../model/assert.ts";
import { withoutEmbeddedConfigs } from "../../model/storage/config.ts";
import { ownVolumeMount } from "../../model/storage/replica-data.ts";
import { runAgainst } from "../testing/cli-harness.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode({ images: ["web:2"] });
});
afterEach(() => node.close());

const write = (name: string, text: string) => Bun.write(join(node.directory, name), text);
const project = (keys: string, rest = "") =>
  write("compose.yaml", `name: shop\nservices: { web: { ${keys} } }\n${rest}`);
const muster = (words: string, env = {}, socket = node.socketPath) =>
  runAgainst(socket, words.split(" "), "", {
    env: { COMPOSE_FILE: join(node.directory, "compose.yaml"), MUSTER_NAMESPACE: "shop", ...env },
  });

async function succeeds(...command: Parameters<typeof muster>): Promise<string> {
  const { code, errors } = await muster(...command);
  expect(code, errors).toBe(0);
  return errors;
}

/** Returns the spec that the runtime gets for a one-off run. */
async function ran(flags = "", env = {}, socket = node.socketPath) {
  using create = spyOn(MemoryRuntime.prototype, "create");
  await succeeds(`run --from web ${flags}--entrypoint exit -- 0`, env, socket);
  return defined(create.mock.calls.find(([{ args }]) => args[0] === "exit")?.[0], "the run's container");
}

async function filesOfRun(socket?: string): Promise<readonly string[]> {
  const { files = [] } = await ran("", {}, socket);
  return files.map(({ content = "" }) => Buffer.from(content).toString());
}

/** Returns the error of a command that must create no container. */
async function refusal(words: string): Promise<string> {
  const versions = async () => (await muster("rollout history web")).out.split("\n").length;
  const before = await versions();
  using create = spyOn(MemoryRuntime.prototype, "create");
  const { code, errors } = await muster(words);
  expect(code, errors).toBe(words.startsWith("run ") ? 125 : 1);
  expect([await versions(), create.mock.calls.length]).toEqual([before, 0]);
  return errors;
}

const run = "run --from web --entrypoint exit -- 0";

async function deployWithFiles(): Promise<void> {
  await Promise.all([write("app.conf", "one"), write("token", "first-token")]);
  await project(
    "image: web, volumes: ['./app.conf:/app.conf:ro', files:/data], secrets: [token]",
    "secrets: { token: { file: token } }\nvolumes: { files: }",
  );
  await succeeds("apply --wait");
}

test("a one-off run uses the edited image, command and variables, and leaves the service alone", async () => {
  await write("web.env", "FILE=one");
  await project("image: web, env_file: web.env, environment: { OLD: one }");
  await succeeds("apply --wait");
  await write("web.env", "FILE=two");
  await project("image: web:2, env_file: web.env, environment: { NEW: two }, command: [migrate]");
  const { env } = await ran("-e FLAG=three ");
  expect(env.filter((line) => /^(FILE|OLD|NEW|FLAG)=/.test(line)).toSorted()).toEqual([
    "FILE=two",
    "FLAG=three",
    "NEW=two",
  ]);
  expect((await muster("run --from web --manifest")).out).toMatch(/image: web:2[^]*migrate/);
  expect((await muster("inspect web --manifest")).out).not.toContain("web:2");
});

test("a one-off run gets the edited files and secrets, also for an editor, and prints no secret", async () => {
  await deployWithFiles();
  expect(await filesOfRun()).toEqual(expect.arrayContaining(["one", "first-token"]));
  await Promise.all([write("app.conf", "two"), write("token", "second-token")]);
  expect(await filesOfRun()).toEqual(expect.arrayContaining(["two", "second-token"]));
  const ann = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
  expect(await filesOfRun(ann.socketPath).finally(() => ann.close())).toContain("second-token");
  for (const flag of ["", " --json"])
    expect(JSON.stringify(await muster(`run --from web --manifest${flag}`))).not.toContain("-token");
});

test("a one-off run follows -n, an override file and the shell, and reports an unset variable", async () => {
  await project("image: web, environment: { DB: '${COMPOSE_PROJECT_NAME}', KEY: '${KEY}' }");
  await succeeds("apply --wait -n staging", { KEY: "one" });
  await write("more.yaml", "services: { web: { environment: { MORE: two } } }");
  const COMPOSE_FILE = ["compose.yaml", "more.yaml"].map((name) => join(node.directory, name)).join(":");
  expect((await ran("-n staging ", { COMPOSE_FILE, KEY: "three" })).env).toEqual(
    expect.arrayContaining(["DB=staging", "MORE=two", "KEY=three"]),
  );
  expect(await succeeds(run, { MUSTER_NAMESPACE: "staging" })).toContain("the variable KEY is not set");
});

test("a one-off run takes a newly loaded image of the same tag only in the project's folder", async () => {
  await node.muster("image pull deaf");
  const saved = (await node.muster("image save deaf")).out.replace("/deaf", "/web");
  const load = (build: string) =>
    node.muster("image load - -A --name app:1", saved.replace('"env":[]', `"env":["BUILD=${build}"]`));
  await load("one");
  await project("image: app:1");
  await succeeds("apply --wait");
  await load("two");
  expect((await ran()).env).toContain("BUILD=two");
  expect((await ran("", { COMPOSE_FILE: "" })).env).toContain("BUILD=one");
});

test.each([
  ["a new mount", "image: web, tmpfs: [/scratch]", "muster apply web -n shop"],
  ["a service that was never built", "build: .", "muster apply --build"],
  ["a tag that was never built", "image: web:3, build: .", "muster apply web --build -n shop"],
  ["a syntax error", "image: [", "which cannot be read"],
  ["a required variable", "image: '${IMAGE:?}'", "which cannot be read"],
  ["a missing env file", "image: web, env_file: gone.env", "gone.env"],
])("a one-off run is refused after an edit with %s", async (_, keys, text) => {
  await project("image: web");
  await succeeds("apply --wait");
  await project(keys);
  expect(await refusal(run)).toContain(text);
  // The service has no copied files, so the edit does not concern a restart.
  await succeeds("restart web");
});

test("a one-off run does not replace the files of the last apply with the default ones", async () => {
  const path = (name: string): string => join(node.directory, name);
  await project("image: web, environment: { DB: '${DB:-production}' }");
  await Promise.all([
    write("more.yaml", "services: { web: { environment: { DB: more } } }"),
    write("a.env", "DB=a"),
  ]);
  const folder = process.cwd();
  process.chdir(node.directory);
  try {
    const unset = { COMPOSE_FILE: undefined };
    await succeeds("apply --wait -f compose.yaml -f more.yaml", unset);
    expect((await muster(run, unset)).errors).toContain("COMPOSE_FILE=compose.yaml:more.yaml");
    expect((await ran("", { COMPOSE_FILE: "compose.yaml:more.yaml" })).env).toContain("DB=more");
    await succeeds("apply --wait -f compose.yaml --env-file a.env", unset);
    expect((await muster(run, unset)).errors).toContain("COMPOSE_ENV_FILES=a.env");
    expect((await ran("", { ...unset, COMPOSE_ENV_FILES: "a.env" })).env).toContain("DB=a");
    await succeeds("apply --wait", unset);
    await write("compose.override.yaml", await Bun.file(path("more.yaml")).text());
    expect((await ran("", unset)).env).toContain("DB=more");
  } finally {
    process.chdir(folder);
  }
});

test("a one-off run is refused if the files lack the service", async () => {
  await project("image: web");
  await succeeds("apply --wait");
  await write("compose.yaml", "name: shop\nservices: { app: { image: web:2 } }");
  expect(await refusal(run)).toContain("is not in its files");
});

test("the volume of an image's VOLUME is no edit, and a one-off run mounts it", async () => {
  await project("image: web");
  await succeeds("apply --wait");
  const client = new MusterClient(node.socketPath);
  const { spec } = await client.inspect({ namespace: "shop", name: "web" });
  const containers = spec.template.containers.map((one) => ({ ...one, mounts: [ownVolumeMount("/data")] }));
  await client.declare(
    { ...spec, template: { ...withoutEmbeddedConfigs(spec.template), containers } },
    { createOnly: false },
  );
  await succeeds("restart web --wait");
  await project("image: web:2");
  expect((await ran()).mounts?.map(({ target }) => target)).toContain("/data");
});

test.each(["restart web", "restart web/0", "restart --all", "restart web --json"])(
  "%s is refused until an edited file or secret is applied",
  async (command) => {
    await deployWithFiles();
    await succeeds(`${command} --wait`);
    for (const [file, text] of [
      ["app.conf", "two"],
      ["token", "second-token"],
    ] as const) {
      await write(file, text);
      const { code, out, errors } = await muster(command);
      expect(code).toBe(1);
      expect(out + errors).toContain("muster apply web -n shop");
      expect(out + errors).not.toContain("-token");
      expect(await succeeds("apply --wait")).toContain("an edited file replaces the containers");
      await succeeds(`${command} --wait`);
    }
  },
);

test("a restart of a service with files is refused by a broken project, but not by an edited variable", async () => {
  await write("app.conf", "one");
  const keys = "image: web, volumes: ['./app.conf:/app.conf:ro']";
  await project(keys);
  await succeeds("apply --wait");
  await project("image: [");
  expect(await refusal("restart web/0")).toContain("which cannot be read");
  await project(`${keys}, environment: { A: b }`);
  await succeeds("restart web");
});

test("scale does not start a stopped service with the old content of an edited file", async () => {
  await deployWithFiles();
  await write("app.conf", "two");
  await succeeds("scale web 2 --wait");
  await succeeds("scale web 0 --wait");
  expect(await refusal("scale web 1")).toContain("muster apply web -n shop");
});

test("runs begin is refused until an edited job is applied", async () => {
  const job = "x-muster-job: {}";
  await project(`image: job, ${job}`);
  await succeeds("apply --wait");
  await succeeds("runs begin web --wait");
  await project(`image: job, command: ["0"], ${job}`);
  expect(await refusal("runs begin web")).toContain("(command)");
  await succeeds("apply --wait");
  await succeeds("runs begin web --wait");
});

test.each([
  "name: blog\nservices: { web: { image: web:2 } }",
  "name: blog\nservices: {",
  "services: {",
  "name: ${STACK:?}",
])("another project's file %j affects no command", async (text) => {
  await deployWithFiles();
  await write("app.conf", "two");
  await write("compose.yaml", text);
  expect(await filesOfRun()).toContain("one");
  await succeeds("restart web");
});

test("the project's file does not affect a manifest's deployment of the same name", async () => {
  await node.muster("apply -f - -n shop --wait", "{ name: web, image: web, env: { A: deployed } }");
  await project("image: web:2, environment: { A: edited }");
  expect((await ran()).env).toContain("A=deployed");
});
