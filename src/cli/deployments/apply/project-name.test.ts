/** The namespace of a Compose project and `COMPOSE_PROJECT_NAME`, against an in-memory fleet. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { runAgainst } from "../../testing/cli-harness.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const variable = "${COMPOSE_PROJECT_NAME}";

function write(keys: string, name = "shop", service = "db"): void {
  const file = `name: ${name}\nservices:\n  ${service}: {image: web, ${keys}}`;
  writeFileSync(join(node.directory, "compose.yaml"), file);
}

function muster(words: string, env = {}, socket = node.socketPath) {
  const variables = { COMPOSE_FILE: join(node.directory, "compose.yaml"), ...env };
  return runAgainst(socket, words.split(" "), "", { env: variables });
}

/** Deploys the file with the project's own name as the variable's value. */
async function deployAsBefore(keys: string, namespace: string): Promise<void> {
  write(keys.replaceAll(variable, "shop"));
  expect(await muster(`apply -n ${namespace}`)).toMatchObject({ code: 0 });
  write(keys);
}

const specOf = async (name: string): Promise<string> => (await muster(`inspect ${name} --manifest`)).out;
const bind = `volumes: ["./data/${variable}:/data"]`;

test("a new project follows -n, even against .env, and keeps doing so", async () => {
  write(bind);
  writeFileSync(join(node.directory, ".env"), "COMPOSE_PROJECT_NAME=shop");
  await muster("apply");
  expect(await muster("apply -n shop-staging")).toMatchObject({ code: 0 });
  expect(await specOf("shop/db")).toMatch(/data\/shop\b(?!-)/);
  expect(await specOf("shop-staging/db")).toContain("data/shop-staging");
  expect(await muster("plan -n shop-staging")).toMatchObject({ code: 0 });
  expect((await muster("compose config -n pr-1", {}, join(node.directory, "none"))).out).toContain(
    "data/pr-1",
  );
});

const refusal = "to keep its data, write shop in place of the variable";

async function expectRefused(namespace: string, flags = ""): Promise<void> {
  const before = await specOf(`${namespace}/db`);
  for (const command of ["plan", "apply"])
    expect(await muster(`${command} -n ${namespace}${flags}`), command).toMatchObject({
      code: 1,
      errors: expect.stringContaining(refusal),
    });
  expect(await specOf(`${namespace}/db`)).toBe(before);
}

test.each([
  bind,
  `volumes: [{type: volume, source: data, target: /data, volume: {subpath: "${variable}"}}]}\nvolumes: {data: {}`,
  `environment: {URL: "db/${variable}"}`,
  `x-hosts: ["${variable}.example.org"], expose: [80]`,
])("a project that is deployed with its own name in %j is refused until it names the value", async (keys) => {
  await deployAsBefore(keys, "staging");
  await expectRefused("staging", " --switch-data");
  expect((await muster("apply -n staging")).errors).toContain("with shop");
  write(keys.replaceAll(variable, "shop"));
  expect(await muster("plan -n staging")).toMatchObject({ code: 0 });
});

test.each(["shop-staging", "sh"])("in the namespace %s, the only use can be edited", async (namespace) => {
  write(`environment: {URL: "shop:pw@db/${variable}?a"}`);
  await muster(`apply -n ${namespace}`);
  write(`environment: {URL: "shop:pw@db/${variable}?b"}`);
  await muster(`apply -n ${namespace}`);
  expect(await specOf(`${namespace}/db`)).toContain(`db/${namespace}?b`);
});

test.each(["shop-staging", "sh"])("in the namespace %s, an edit does not hide the own name", async (name) => {
  await deployAsBefore(`environment: {URL: "shop:pw@db/${variable}?a"}`, name);
  write(`environment: {URL: "shop:pw@db/${variable}?b"}`);
  await expectRefused(name);
});

test.each([
  ["mount target", bind, `volumes: ["./data/${variable}:/other"]`, "db"],
  ["variable", `environment: {DB: "${variable}"}`, `environment: {DATABASE: "${variable}"}`, "db"],
  ["service", `environment: {DB: "${variable}"}`, `environment: {DB: "${variable}"}`, "database"],
])("renaming the %s with the only use does not hide the own name", async (_, old, keys, name) => {
  await deployAsBefore(old, "staging");
  write(keys, "shop", name);
  await expectRefused("staging", " --switch-data");
});

test("a project that follows -n does not return to its own name when another field gets the variable", async () => {
  write(`${bind}, environment: {APP: shop, URL: "shop/a"}`);
  await muster("apply -n staging");
  write(`${bind}, environment: {APP: shop, URL: "${variable}/b"}`);
  expect(await muster("apply -n staging")).toMatchObject({ code: 0 });
  write(`${bind}, environment: {APP: "${variable}"}`);
  expect(await muster("apply -n staging")).toMatchObject({
    code: 1,
    errors: expect.stringContaining("is deployed with shop in db (env.APP)"),
  });
  expect(await specOf("staging/db")).toContain("data/staging");
});

const withConfig = (text: string, key = "url"): string =>
  `configs: [${key}]}\nconfigs: {${key}: {content: "db/${variable}?${text}"}`;

test.each(["url", "renamed"])(
  "an edit of the only use, the config %s, does not hide the own name",
  async (key) => {
    await deployAsBefore(withConfig("a"), "staging");
    write(withConfig("b", key));
    await expectRefused("staging");
    await muster("apply -n staging", { COMPOSE_PROJECT_NAME: "staging" });
    expect(await muster("apply -n staging")).toMatchObject({ code: 0 });
  },
);

test("a config with the variable can be edited if another field shows the deployed value", async () => {
  for (const text of ["a", "b"]) {
    write(`environment: {APP: "${variable}"}, ${withConfig(text)}`);
    expect(await muster("apply -n staging")).toMatchObject({ code: 0 });
  }
});

test("an error that only the namespace causes names the project's own name as the way out", async () => {
  writeFileSync(join(node.directory, "shop.env"), "A=b");
  await deployAsBefore(`env_file: "${variable}.env"`, "staging");
  expect((await muster("plan -n staging")).errors).toContain("is staging, and the files are valid with shop");
});

test("one apply with the variable set switches a deployed project", async () => {
  await deployAsBefore(bind, "staging");
  expect((await muster("apply -n staging")).errors).toContain("apply once with COMPOSE_PROJECT_NAME=staging");
  await muster("apply -n staging", { COMPOSE_PROJECT_NAME: "staging" });
  expect(await muster("apply -n staging")).toMatchObject({ code: 0 });
  expect(await specOf("staging/db")).toContain("data/staging");
});

test("a deleted project does not start on an empty directory beside its data", async () => {
  await deployAsBefore(bind, "prod");
  await muster("delete --all --yes --wait -n prod");
  expect((await muster("apply -n prod")).errors).toMatch(/would start without the data in \S+data\/shop,/);
  mkdirSync(join(node.directory, "data/prod"));
  expect(await muster("apply -n prod")).toMatchObject({ code: 0 });
});

test("a deployed project that starts to use the variable gets its namespace", async () => {
  await deployAsBefore("environment: {A: b}", "staging");
  write(bind);
  await muster("apply -n staging");
  expect(await specOf("staging/db")).toContain("data/staging");
});

test("staging gets a note if it would write to the directory of production", async () => {
  write('volumes: ["./data:/data"]');
  await muster("apply");
  expect((await muster("plan -n staging")).out).toContain("shop/db also writes to");
  expect((await muster("apply -n staging")).errors).toContain("shop/db also writes to");
  expect((await muster("apply -n staging")).errors).not.toContain("also writes");
});

test("two projects of one namespace cannot get the same directory from the variable", async () => {
  write(bind, "blog");
  await muster("apply -n prod");
  write(bind, "wiki", "pages");
  expect((await muster("apply -n prod")).errors).toContain("would share a directory with db");
});

test("logs and the table of ps fall back to the directory's project, and say so", async () => {
  write("environment: {A: b}", "my_shop");
  await muster("apply --wait");
  // Variables that only `apply` needs do not matter.
  write("environment: {A: '${A:?}'}", "my_shop");
  const shown = { code: 0, errors: expect.stringContaining("this shows my-shop") };
  for (const words of ["ps", "logs db", "logs db/0", "logs --all", "logs db --since 1970-01-02"])
    expect(await muster(words), words).toMatchObject({ ...shown, out: expect.stringMatching(/db|hello/) });
  expect(await muster("ps --json")).toMatchObject({ out: "[]\n" });
  for (const words of [
    "logs db -n default",
    "logs db --json",
    "logs default/db",
    "restart db",
    "stop --all",
    "delete db",
  ])
    expect((await muster(words)).code, words).not.toBe(0);
  await node.muster("apply -f - --wait", "{name: db, image: web}");
  for (const words of ["ps", "logs db", "logs --all"])
    expect((await muster(words)).errors, words).not.toContain("my-shop");
});

test("events, runs and stats without a name fall back to the directory's project", async () => {
  write("environment: {A: b}");
  await muster("apply --wait");
  await node.muster("apply -f - -n shop --wait", '{name: db-job, image: job, command: ["0"], job: {}}');
  for (const words of ["events", "runs", "stats"]) {
    const { out, errors } = await muster(words);
    expect(errors, words).toContain("this shows shop");
    expect(out, words).toContain("db");
    for (const flag of ["--json", "-n default"])
      expect(JSON.stringify(await muster(`${words} ${flag}`)), `${words} ${flag}`).not.toContain("shop");
    expect((await muster(`${words} -A`)).errors, words).not.toContain("this shows");
  }
  await node.muster("apply -f - --wait", "{name: other, image: web}");
  for (const words of ["events", "runs", "stats"])
    expect(JSON.stringify(await muster(words)), words).not.toContain("shop");
});

test.each(["secret", "config"])("an empty %s ls names the directory's project", async (kind) => {
  write("environment: {A: b}");
  expect((await muster(`${kind} ls`)).errors).toBe("");
  await node.muster(`${kind} set token -n shop`, "value");
  const { out, errors } = await muster(`${kind} ls`);
  expect(out).not.toContain("token");
  expect(errors).toContain(`muster ${kind} ls -n shop`);
  for (const flag of ["--json", "-n default"]) expect((await muster(`${kind} ls ${flag}`)).errors).toBe("");
  await node.muster(`${kind} set other`, "value");
  expect((await muster(`${kind} ls`)).errors).toBe("");
});

test.each(["name: shop\nservices: [", "name: ${STACK:?}"])(
  "rollout undo guesses no application from the invalid file %j",
  async (text) => {
    writeFileSync(join(node.directory, "compose.yaml"), text);
    expect(await muster("rollout undo")).toMatchObject({
      code: 2,
      errors: expect.stringContaining("name one deployment or one application"),
    });
  },
);

test("compose config needs no access to the namespace", async () => {
  write(`environment: {A: "${variable}"}`);
  const ann = userAt(node, { name: "ann", role: "viewer", namespaces: ["blog"] });
  const { out } = await muster("compose config -n pr-1", {}, ann.socketPath).finally(() => ann.close());
  expect(out).toContain("A: pr-1");
});
