/** Tests applying files to a fleet through the library alone, without the CLI. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { existsSync, mkdirSync, renameSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../test/memory-node.ts";
import { tagsPerRequestMax } from "../model/images/pin.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { MusterClient } from "../client/muster-client.ts";
import { apply } from "./apply.ts";
import { asApplication, type Declared } from "./declared.ts";
import { readDeclarations, defaultComposeFiles } from "./files.ts";
import { kindOf } from "./kinds.ts";
import { plan } from "./plan.ts";
import { waitForAll } from "./waiting.ts";
import type { Write } from "./changes.ts";

const { signal } = new AbortController();
let node: MemoryNode;
let client: MusterClient;

beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
});
afterEach(() => node.close());

/** Reads declarations from in-memory text, as a web page would. */
const read = (...documents: readonly string[]): Promise<Declared> =>
  readDeclarations([{ file: "pasted", open: () => new Blob([documents.join("\n---\n")]).stream() }], {
    signal,
  });

const shop = async (...documents: readonly string[]): Promise<Declared> =>
  asApplication(await read(...documents), "shop");

async function reached(writes: readonly Write[]): Promise<readonly string[]> {
  const { arrived, missed } = await waitForAll(client, writes, { timeoutMs: 50_000, signal });
  expect(missed).toEqual([]);
  return arrived.map((one) => `${one.write.key.name} ${one.reached}`);
}

test("an application is planned, applied, changed and pruned", async () => {
  const web = (password: string): string => `{ name: web, image: web, env: { PASSWORD: ${password} } }`;
  const first = await shop(web("one"), "{ name: migrate, image: job, restart: never }");
  const { changes } = await plan(client, first);
  expect(changes.map((change) => kindOf(change).formatChange(change))).toEqual([
    "create, 1 replica of web",
    "create, 1 replica of job",
  ]);
  expect(await client.deployments(undefined)).toEqual([]);
  const applied = await apply(client, first);
  expect(applied).toMatchObject({ refusals: [], left: [], isCutOff: false });
  expect(await reached(applied.writes)).toEqual(["web running", "migrate completed"]);
  expect((await plan(client, first)).changes).toMatchObject([{ action: "none" }, { action: "none" }]);

  const second = await shop(web("two"));
  expect(await plan(client, second)).toMatchObject({
    changes: [{ action: "change", replaced: 1, fields: [{ before: "(hidden)", after: "(hidden)" }] }],
    left: [{ name: "migrate" }],
  });
  expect(await plan(client, second, { prune: true, values: true })).toMatchObject({
    changes: [{ fields: [{ before: "one", after: "two" }] }, { name: "migrate", action: "delete" }],
    left: [],
  });
  expect((await apply(client, second)).left.map(deploymentName)).toEqual(["default/migrate"]);
  const pruned = await apply(client, second, { prune: true });
  expect(pruned.left).toEqual([]);
  expect(await reached(pruned.writes)).toEqual(["web running", "migrate gone"]);
});

test("a decision that needs the caller is raised as an OpenQuestion, and an option resolves it", async () => {
  const publishing = (name: string): string =>
    `{ name: ${name}, image: web, application: shop, ports: ["8080:80"] }`;
  const part = await read(publishing("old"));
  const isComplete = { question: { kind: "is-whole", application: "shop" } };
  await expect(plan(client, part, { prune: true })).rejects.toMatchObject(isComplete);
  await expect(apply(client, part, { prune: true })).rejects.toMatchObject(isComplete);
  expect(await client.deployments(undefined)).toEqual([]);

  await reached((await apply(client, part)).writes);
  const renamed = await shop(publishing("new"));
  expect(await apply(client, renamed)).toMatchObject({
    writes: [],
    refusals: [{ question: { kind: "may-give-way", name: "default/new", holder: "default/old" } }],
  });
  const { writes } = await apply(client, renamed, { prune: true });
  expect(await reached(writes)).toEqual(["new running", "old gone"]);
});

test("a rejected declaration does not block the others, but prevents pruning", async () => {
  await apply(client, await shop("{ name: old, image: web }"));
  const declared = await shop(
    "{ name: huge, image: web, resources: { memory: 900Gi } }",
    "{ name: web, image: web }",
  );
  expect(await apply(client, declared, { prune: true })).toMatchObject({
    writes: [{ key: { name: "web" } }],
    refusals: [{ problem: { code: "unplaceable" } }],
    left: [{ name: "old" }],
  });
});

test("all tags are resolved when they exceed the limit of one request", async () => {
  const containersOf = (deployment: number): readonly { name: string; image: string; pull: string }[] =>
    Array.from({ length: 8 }, (_, at) => ({
      name: `c${at}`,
      image: `lacking:${deployment}-${at}`,
      pull: "always",
    }));
  const documents = Array.from({ length: tagsPerRequestMax / 8 + 1 }, (_, at) =>
    JSON.stringify({ name: `d${at}`, containers: containersOf(at) }),
  );
  const { changes } = await plan(client, await read(...documents));
  const unknown = changes.flatMap(({ notes }) => notes).filter(({ kind }) => kind === "tag-not-known");
  expect(unknown).toHaveLength(tagsPerRequestMax + 8);
});

test("a checkout is read in place with the given variables, and notes are returned as data", async () => {
  const folder = join(node.directory, "checkout");
  const service = '{ image: "${IMAGE}", restart: always, volumes: ["files:/files", "./logs:/logs"] }';
  await Bun.write(
    join(folder, "compose.yaml"),
    `services: { a: ${service}, b: ${service} }\nvolumes: { files: }\n`,
  );
  await Bun.write(join(folder, "more/c.yaml"), "{ name: c, image: web }");
  const options = { folder, env: { IMAGE: "web" }, signal };
  const declared = await readDeclarations([...defaultComposeFiles(options), "more"], options);
  const { writes } = await apply(client, declared);
  const tied = { kind: "tied-down", reason: expect.stringContaining(join(folder, "logs")) } as const;
  expect(writes.map(({ key, notes }) => [deploymentName(key), notes])).toEqual([
    ["default/c", []],
    ["checkout/a", [tied, { kind: "gathered", names: ["a", "b"], volumes: ["files"], replicas: 2 }]],
    ["checkout/b", [tied]],
  ]);
  expect(existsSync(join(folder, "logs"))).toBe(true);
  await expect(readDeclarations(["compose.yml"], options)).rejects.toMatchObject({
    problem: { message: "there is no file compose.yml", next: "files in that directory: compose.yaml" },
  });
});

test("a folder's manifests are read regardless of the case of their extension", async () => {
  const folder = join(node.directory, "checkout");
  for (const file of ["a.yaml", "b.YAML", "c.Yml", "d.JSON", "e.txt", ".f.YAML"])
    await Bun.write(join(folder, file), JSON.stringify({ name: file.match(/[a-z]/)?.[0], image: "web" }));
  const { writes } = await apply(client, await readDeclarations([folder], { signal }));
  expect(writes.map(({ key }) => key.name)).toEqual(["a", "b", "c", "d"]);
});

test("plan and apply refuse to prune a deployment whose file is skipped, and change nothing", async () => {
  const folder = join(node.directory, "checkout");
  const declared = async (): Promise<Declared> =>
    asApplication(await readDeclarations([folder], { signal }), "shop");
  const expectRefusal = async (cause: string): Promise<void> => {
    for (const command of [plan, apply])
      await expect(command(client, await declared(), { prune: true })).rejects.toThrow(cause);
    expect((await client.deployments("default")).map(({ name }) => name).toSorted()).toEqual(["db", "web"]);
  };
  await Bun.write(join(folder, "web.yaml"), "{ name: web, image: web }");
  await Bun.write(join(folder, "base/db.yaml"), "{ name: db, image: web }");
  await apply(client, await declared());
  await Bun.write(join(folder, "mail.yaml"), "{ name: mail, image: web }");
  renameSync(join(folder, "base"), join(folder, ".base"));
  await expectRefusal(".base/db.yaml declares it");
  renameSync(join(folder, ".base"), join(node.directory, "base"));
  mkdirSync(join(folder, "base"));
  await Bun.write(join(node.directory, ".gitmodules"), '[submodule "base"]\n\tpath = checkout/base\n');
  await expectRefusal("base is a submodule");
  // An ordinary empty folder hides nothing.
  await Bun.write(join(node.directory, ".gitmodules"), "");
  expect((await plan(client, await declared(), { prune: true })).changes.at(-1)).toMatchObject({
    name: "db",
    action: "delete",
  });
  symlinkSync("../base", join(folder, "link"));
  expect((await plan(client, await declared())).left).toEqual([]);
});

test("services are not pruned when their Compose file is shadowed by another default file name", async () => {
  const options = { folder: join(node.directory, "shop"), areSourcesFound: true, signal };
  const declared = (): Promise<Declared> => readDeclarations(defaultComposeFiles(options), options);
  await Bun.write(join(options.folder, "docker-compose.yml"), "services: { my_db: { image: web } }");
  await apply(client, await declared());
  await Bun.write(join(options.folder, "compose.yaml"), "services: { mail: { image: web } }");
  await expect(apply(client, await declared(), { prune: true })).rejects.toThrow(
    "docker-compose.yml declares it",
  );
});
