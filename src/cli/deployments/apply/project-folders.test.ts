/** Tests applies of one Compose project from a node, a second checkout, a laptop and an editor. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { mkdirSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { apply } from "../../../applying/apply.ts";
import { readDeclarations } from "../../../applying/files.ts";
import { selectDeclarations } from "../../../applying/selection.ts";
import type { ReadOptions } from "../../../applying/formats/format.ts";

const { signal } = new AbortController();
const laptop = { farArchitecture: async () => "amd64" };
let node: MemoryNode;
let client: MusterClient;

beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
});
afterEach(() => node.close());

function put(path: string, content: string | Uint8Array = "text"): string {
  const file = join(node.directory, path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, content);
  return file;
}

const web = (...volumes: readonly string[]): string =>
  `services: { web: { image: web, volumes: ${JSON.stringify(volumes)} } }`;

function read(checkout: string, text: string, options: Partial<ReadOptions> = {}) {
  const folder = dirname(put(`${checkout}/compose.yaml`, `name: shop\n${text}`));
  return readDeclarations(["compose.yaml"], { folder, signal, fleet: () => client, ...options });
}

/** Applies the file in a checkout. Returns the refusal, or else what the services mount. */
async function applied(checkout: string, text: string, options: Partial<ReadOptions> = {}): Promise<string> {
  try {
    expect((await apply(client, await read(checkout, text, options))).refusals).toEqual([]);
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    return `refused: ${error.problem.places?.map(({ message }) => message).join("\n")}`.replaceAll(
      node.directory,
      "",
    );
  }
  return deployed();
}

async function deployed(): Promise<string> {
  const { template } = (await client.inspect({ namespace: "shop", name: "web" })).spec;
  const { mounts, files } = mainContainer(template);
  const sources = [
    ...mounts.flatMap((one) => (one.kind === "bind" ? one.source : one.kind === "volume" ? one.volume : [])),
    ...files.map(({ secret }) => (secret ? "sealed" : "embedded")),
  ];
  return sources.join(" ").replaceAll(node.directory, "");
}

/** Leaves a shared volume that no deployment mounts, as an import does. */
async function createVolume(volume: string): Promise<void> {
  const mounts = `[{ volume: ${volume}, target: /x, shared: true }]`;
  const manifest = `{ name: filler, namespace: shop, image: web, mounts: ${mounts} }`;
  expect((await node.muster("apply -f - --wait", manifest)).code).toBe(0);
  expect((await node.muster("delete shop/filler --yes --wait")).code).toBe(0);
}

test("a project from a laptop keeps its volume and its sealed file when it is applied on a node", async () => {
  const file = web("./data:/data", "./init.sh:/init.sh");
  for (const checkout of ["laptop", "node"]) put(`${checkout}/init.sh`);
  expect(await applied("laptop", file, laptop)).toBe("data sealed");
  expect(await applied("node", file)).toBe("data sealed");
  const { writes } = await apply(client, await read("laptop", file, laptop));
  expect(writes).toMatchObject([{ response: { changed: false } }]);
  expect(await applied("node", web("./data:/data", "./logs:/logs"))).toBe("data logs");
});

test("a bind mount becomes a volume only on request, even if the volume exists", async () => {
  const file = web("./data:/data");
  expect(await applied("node", file)).toBe("/node/data");
  expect(await applied("laptop", file, laptop)).toContain("muster volume import shop/volume:data /node/data");
  await createVolume("data");
  expect(await applied("laptop", file, laptop)).toContain('has its data in the host path "/node/data"');
  expect(await applied("node", file)).toBe("/node/data");
  expect(await applied("node", file, { switchesData: true })).toBe("data");
  expect(await applied("laptop", file, laptop)).toBe("data");
});

test.each([
  ["a second checkout", web("./data:/data"), {}],
  ["a second checkout with another target", web("./data:/other"), {}],
  ["a second checkout that renames the service", web("./data:/data").replace("web:", "site:"), {}],
  ["$PWD in a second checkout", web("${PWD}/data:/data"), { env: { PWD: "/srv/other" } }],
  ["another user's home", web("~/data:/data"), { env: { HOME: "/home/other" } }],
])("%s does not take a service off its folder", async (_name, file, options) => {
  await applied("first", web("./data:/data"));
  expect(await applied("second", file, options)).toContain('has its data in the host path "/first/data"');
  expect(await deployed()).toBe("/first/data");
});

const undoTargets = ["shop/web", "--application shop -n shop"];

async function release(text: string, flags = ""): Promise<void> {
  const file = put("node/compose.yaml", `name: shop\n${text}`);
  expect(await node.muster(`apply -f ${file} --wait ${flags}`.trim())).toMatchObject({ code: 0 });
}

test.each(undoTargets)("rollout undo %s does not go back past --switch-data", async (target) => {
  const second = web("./data:/data").replace("image: web", "image: web, environment: [A=1]");
  await release(web("./data:/data"));
  await createVolume("data");
  await release(web("./data:/data"), "--switch-data");
  const refusal = { code: 1, errors: expect.stringContaining("has switched it to other data") };
  expect(await node.muster(`rollout undo ${target}`)).toMatchObject(refusal);
  await release(second, "--switch-data");
  expect(await node.muster(`rollout undo ${target} --to 1`)).toMatchObject(refusal);
  expect(await node.muster(`rollout undo ${target}`)).toMatchObject({ code: 0 });
  expect(await deployed()).toBe("data");
});

test.each(undoTargets)(
  "rollout undo %s does not revert an edit that has switched a mount to other data",
  async (target) => {
    await release(web("./data:/data"));
    await release(`${web("data:/data")}\nvolumes: { data: {} }`);
    expect((await node.muster(`rollout undo ${target}`)).errors).toContain("has switched it to other data");
    expect(await deployed()).toBe("data");
  },
);

test("--atomic is refused with --switch-data, because it could not undo the release", async () => {
  const file = put("node/compose.yaml", `name: shop\n${web("./data:/data")}`);
  expect(await node.muster(`apply -f ${file} --atomic --switch-data`)).toMatchObject({ code: 2 });
});

test("checkouts may share a folder through a symlink, or bring their own read-only files", async () => {
  const file = web("./data:/data", "./public:/www:ro");
  for (const checkout of ["first", "second"]) put(`${checkout}/public/logo`, new Uint8Array([0, 255, 0]));
  await applied("first", file);
  symlinkSync("../first/data", join(node.directory, "second/data"));
  expect(await applied("second", file)).toBe("/second/data /second/public");
});

test("an edit of the file needs no confirmation", async () => {
  put("node/conf/a");
  const edits = ["data", "./data", "./other", join(node.directory, "fixed"), "named", "./conf"];
  const results: string[] = [];
  for (const source of edits) results.push(await applied("node", web(`${source}:/data`)));
  expect(results).toEqual(["data", "/node/data", "/node/other", "/fixed", "named", "/node/conf"]);
  expect(await applied("node", web("./conf:/data:ro"))).toBe("embedded");
});

test("a bind-mounted file becomes a copy only with :ro", async () => {
  for (const checkout of ["laptop", "node"]) put(`${checkout}/state`);
  expect(await applied("node", web("./state:/state"))).toBe("/node/state");
  expect(await applied("laptop", web("./state:/state"), laptop)).toContain(
    "would switch to a read-only copy",
  );
  expect(await applied("laptop", web("./state:/state:ro"), laptop)).toBe("embedded");
});

test.each([
  ["a file", "./key:/key", "key", "other", laptop],
  ["a folder", "./certs:/certs:ro", "certs/key", "other", laptop],
  ["a folder, except for .gitkeep", "./certs:/certs:ro", "certs/key", "certs/.gitkeep", laptop],
  ["a folder, on a node", "./certs:/certs:ro", "certs/key", "other", {}],
])(
  "a checkout that lacks %s does not replace the embedded files",
  async (_name, mount, own, other, options) => {
    put(`laptop/${own}`);
    put(`ci/${other}`);
    await applied("laptop", web(mount), laptop);
    expect(await applied("ci", web(mount), options)).toContain("is missing or empty here");
    expect(await applied("ci", web(mount), { ...options, switchesData: true })).not.toContain("refused");
  },
);

test("a binary file is embedded from a laptop, unless the service may write to it", async () => {
  for (const name of ["laptop/favicon.ico", "laptop/app.db", "node/favicon.ico"])
    put(name, new Uint8Array([0, 255, 0]));
  const icon = web("./favicon.ico:/favicon.ico");
  expect((await read("node", icon)).composed?.specs).toMatchObject([
    { template: { containers: [{ mounts: [{ kind: "bind" }] }] } },
  ]);
  expect((await read("laptop", icon, laptop)).composed?.specs).toMatchObject([
    { template: { containers: [{ files: [{ content: "AP8A", binary: true, secret: true }] }] } },
  ]);
  expect(await applied("laptop", icon, laptop)).toBe("sealed");
  expect(await applied("node", icon)).toBe("sealed");
  expect(await applied("laptop", web("./app.db:/app.db"), laptop)).toContain("add :ro");
  expect(await applied("laptop", web("./app.db:/app.db:ro"), laptop)).toBe("sealed");
});

test.each([
  ["./conf.d:/etc/conf.d", "conf-d"],
  ["./name.with.dots:/data", "name-with-dots"],
  ["./example.org:/www/example.org", "example-org"],
  ["./certs:/acme.sh", "certs"],
  ["./settings/:/settings.json", "settings"],
  ["./settings:/settings.json", "does not exist"],
  ["./tls.key:/run/key", "does not exist"],
  ["./init.lua:/etc/init.lua", "does not exist"],
])("the missing source of %s is told apart as a file or a folder", async (mount, result) => {
  const outcome = await applied("laptop", web(mount), laptop);
  expect(outcome.replace(/^refused.*(does not exist).*/, "$1")).toBe(result);
});

test("a renamed folder is refused until its volume exists", async () => {
  await applied("laptop", web("./data:/data"), laptop);
  for (const options of [laptop, {}])
    expect(await applied("laptop", web("./store:/data"), options)).toContain(
      "has its data in the volume data",
    );
  await createVolume("store");
  expect(await applied("laptop", web("./store:/data"), laptop)).toBe("store");
});

test("after a delete, a renamed folder gets a note that names the old volume", async () => {
  await createVolume("data");
  const { composed } = await read("laptop", web("./store:/data"), laptop);
  expect(composed?.notes).toMatchObject([
    { message: expect.stringContaining("starts empty; no deployment mounts the data in data") },
  ]);
});

test("a folder with files blocks its own services until it is imported", async () => {
  put("laptop/data/rows");
  const file = `services: { web: { image: web, volumes: ["./data:/data:ro"] }, db: { image: web, volumes: ["./data:/data"] }, other: { image: web } }`;
  expect(await applied("laptop", file, laptop)).toContain("run muster volume import -f compose.yaml");
  const other = selectDeclarations(await read("laptop", file, laptop), ["other"]);
  expect((await apply(client, other)).writes).toHaveLength(1);
  const future = await read("laptop", file, { foldersAsVolumes: true });
  expect(future.composed?.folders).toEqual([
    { path: join(node.directory, "laptop/data"), volume: "data", isReadOnly: false },
  ]);
  await createVolume("data");
  expect(await applied("laptop", file, laptop)).toBe("data");
  expect((await read("laptop", file)).declarations).toEqual(future.declarations);
});

test("a read-only volume stays when a checkout has only its text files", async () => {
  const file = web("./assets:/assets:ro");
  put("laptop/assets/logo", new Uint8Array([0, 255, 0]));
  put("ci/assets/README");
  await createVolume("assets");
  expect(await applied("laptop", file, laptop)).toBe("assets");
  expect(await applied("ci", file, laptop)).toBe("assets");
  expect(await applied("ci", file, { ...laptop, switchesData: true })).toBe("embedded");
});

test("a broken symlink and a submodule are not empty folders", async () => {
  put("laptop/.gitmodules", "path = theme");
  mkdirSync(join(node.directory, "laptop/theme"));
  symlinkSync("/mnt/absent", join(node.directory, "laptop/disk"));
  for (const folder of ["./theme", "./disk"])
    expect(await applied("laptop", web(`${folder}:/data`), laptop)).toContain("is not empty");
});

test("a node does not use a volume that is older than its folder", async () => {
  await createVolume("data");
  const usedAtMs = (await client.allVolumes()).nodes[0]?.volumes[0]?.usedAtMs ?? 0;
  const paths = [put("node/data/rows"), join(node.directory, "node/data")];
  for (const path of paths) utimesSync(path, 0, usedAtMs / 1000 + 60);
  expect(await applied("node", web("./data:/data"))).toContain(
    "has changed since its volume data was last used",
  );
  for (const path of paths) utimesSync(path, 0, usedAtMs / 1000);
  expect(await applied("node", web("./data:/data"))).toBe("data");
});

test("a volume is not taken for missing while a machine does not respond", async () => {
  spyOn(client, "allVolumes").mockResolvedValue({ nodes: [], unreachable: ["n2"] });
  const external = `${web("old:/data")}\nvolumes: { old: { external: true } }`;
  for (const file of [web("./data:/data"), external])
    expect(await applied("node", file)).toContain(
      "a machine that does not respond may have that volume (n2)",
    );
});

test("an external volume is accepted once it exists", async () => {
  const file = `${web("old:/data")}\nvolumes: { old: { external: true } }`;
  expect(await applied("node", file)).toContain("the fleet has no volume old");
  await createVolume("old");
  expect(await applied("node", file)).toBe("old");
});

test("two projects in one namespace do not share a folder's volume", async () => {
  await applied("shop", web("./data:/data"), laptop);
  const blog = { env: { COMPOSE_PROJECT_NAME: "blog" }, namespace: "shop" };
  const file = web("./data:/data").replace("web:", "blog:");
  expect(await applied("blog", file, { ...blog, ...laptop })).toContain("shop/web of another application");
  expect((await read("blog", file, blog)).composed?.missing).toHaveLength(1);
});

test("the notes about .env and a sealed file are not repeated by an apply that changes nothing", async () => {
  const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
  try {
    const service = web("./.env:/.env").replace("image", "environment: [PW], image");
    const file = put("node/compose.yaml", `name: shop\nx-muster-secrets: [PW]\n${service}`);
    const env = put("node/.env", "PW=marker-4711");
    expect(await editor.muster(`apply -f ${file}`)).toMatchObject({
      code: 1,
      errors: expect.stringContaining("--env-file"),
    });
    await editor.muster(`secret set -n shop --env-file ${env}`);
    expect((await editor.muster(`apply -f ${file} --wait`)).errors).toContain("as a secret file");
    expect(await editor.muster(`apply -f ${file}`)).toMatchObject({
      code: 0,
      errors: expect.not.stringContaining("compose.yaml"),
    });
  } finally {
    await editor.close();
  }
});

test("an editor on a node gets a volume, and the commands that apply nothing accept a blocked service", async () => {
  const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
  try {
    const file = put("node/compose.yaml", `name: shop\n${web("./data:/data")}`);
    expect((await editor.muster(`apply -f ${file}`)).code).toBe(0);
    expect(await deployed()).toBe("data");
    put("node/compose.yaml", `name: shop\n${web("./store:/data")}`);
    const refusal = expect.stringContaining("--switch-data");
    for (const [command, code] of [
      ["plan", 1],
      ["apply --atomic", 1],
      ["compose config", 0],
    ] as const)
      expect(await editor.muster(`${command} -f ${file}`)).toMatchObject({ code, errors: refusal });
    expect((await editor.muster(`plan --switch-data -f ${file}`)).code).toBe(5);
    expect((await editor.muster(`delete -f ${file}`)).code).toBe(0);
  } finally {
    await editor.close();
  }
});
