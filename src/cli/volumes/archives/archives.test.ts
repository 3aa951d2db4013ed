/** Tests `volume import` and `volume export` in a simulated fleet. Each test has its own namespace. */
import { afterAll, expect, test } from "bun:test";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { archiveOf, chunksOf, entry } from "../../../../test/tar-entries.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { streamOf } from "../../../client/bounded-input.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import type { CliContext } from "../../terminal/console.ts";
import { findTarget } from "./archive-target.ts";
import { exportToFolder } from "./export-archive.ts";
import { importArchives, type ImportSource } from "./import-archives.ts";

const node = await createMemoryNode({ nodes: 3 });
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

const tarOf = (rows: string): string => archiveOf(entry("rows", rows)).toString();
const newPath = (): string => join(mkdtempSync(join(node.directory, "files-")), "data");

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
    apply: (manifest: string) => run("apply -f - --wait", manifest),
    async rowsOf(data: string): Promise<string> {
      const path = newPath();
      await run(`volume export ${data} ${path}`);
      return readFileSync(join(path, "rows"), "utf8");
    },
    snapshots: async () => (await client.snapshots.list({ namespace })).snapshots.map(({ name }) => name),
  };
}

function newInvocation() {
  const write = async (): Promise<void> => {};
  const console = {
    write,
    writeError: write,
    interrupted: new AbortController().signal,
    terminal: undefined,
  };
  const context: CliContext = {
    console: { ...console, input: () => chunksOf(Buffer.of()) },
    env: {},
    exitCode: 0,
  };
  return { client, context, flags: { timeout: 60_000 } };
}

const importAll = (sources: readonly ImportSource[]): Promise<void> =>
  importArchives(newInvocation(), sources);

function sourceOf(namespace: string, volume: string, archive = tarOf(volume)): ImportSource {
  return {
    data: { namespace, volume },
    label: volume,
    group: "all",
    open: () => streamOf(chunksOf(Buffer.from(archive))),
  };
}

const web = "{name: web, image: web, mounts: [{volume: db, target: /db, shared: true}]}";

test("a folder that is imported before the first apply becomes the service's volume, on the chosen node", async () => {
  const { run, apply, rowsOf, snapshots } = commandsIn("first");
  const folder = newPath();
  mkdirSync(folder);
  writeFileSync(join(folder, "rows"), "old");
  expect(await run(`volume import volume:db ${folder} --node n3`)).toContain(
    `first/volume:db on n3: imported from ${folder}`,
  );
  expect(await run("volume ls")).toContain("not used yet");
  await apply(web);
  expect(await run("ps")).toContain("n3");
  expect([await rowsOf("web"), await snapshots()]).toEqual(["old", []]);
  await run("delete web --yes --wait");
  await waitFor("the volume is left over", async () => (await run("volume ls")).includes("left over"));
});

test("a deployment's own volume can be imported before the first apply", async () => {
  const { run, apply, rowsOf } = commandsIn("own");
  expect(await run("volume import own/db/data -", tarOf("old"))).toMatch(
    /data on n1: [^]*must mount its own volume data/,
  );
  await apply("{name: db, image: web, mounts: [data:/data]}");
  expect(await rowsOf("db")).toBe("old");
});

test("an imported volume is not taken for the former data of a renamed Compose volume", async () => {
  const { run } = commandsIn("named");
  await run("volume import volume:other -", tarOf("old"));
  const path = `${newPath()}-compose.yaml`;
  writeFileSync(path, "{services: {web: {image: web, volumes: ['db:/db']}}, volumes: {db: {name: shop-db}}}");
  await run(`apply -f ${path} --wait`);
});

test("cp names the commands for a volume of a stopped deployment", async () => {
  const { run, apply, exitsWith } = commandsIn("stopped");
  await apply(web);
  await run("stop web --wait");
  expect(await exitsWith(1, "cp - web:/db/sub", tarOf(""))).toContain(
    "muster volume import stopped/volume:db FOLDER --replace",
  );
  expect(await exitsWith(1, "cp web:/db -")).toContain("muster volume export stopped/volume:db FOLDER");
  expect(await exitsWith(1, "cp web:/dbx -")).not.toContain("muster volume");
});

test("an import replaces data only with --replace, and keeps the former data as a snapshot", async () => {
  const { run, apply, exitsWith, rowsOf } = commandsIn("replace");
  await apply(web);
  await run("volume import db - --replace", tarOf("one"));
  expect(await exitsWith(1, "volume import db -", tarOf("two"))).toContain("add --replace");
  const file = `${newPath()}.tgz`;
  writeFileSync(file, Bun.gzipSync(tarOf("two")));
  const [, former = ""] = /volume restore (\S+)/.exec(await run(`volume import db ${file} --replace`)) ?? [];
  expect([await rowsOf("db"), await rowsOf(former), await rowsOf(former)]).toEqual(["two", "one", "one"]);
});

test("a name that no apply would use is refused, and a deployment's volumes are named one by one", async () => {
  const { run, apply, exitsWith, rowsOf } = commandsIn("names");
  expect(await exitsWith(1, "volume import names/db -", tarOf(""))).toContain("names/volume:NAME");
  await apply("{name: db, image: web, mounts: [data:/data, log:/log]}");
  expect(await exitsWith(2, "volume import db - --replace", tarOf(""))).toContain(
    "names/db/data, names/db/log",
  );
  for (const volume of ["data", "log"]) await run(`volume import db/${volume} - --replace`, tarOf(volume));
  await run("volume snapshot db --name both");
  expect(await exitsWith(2, "volume export db@both -")).toContain("names/db/log@");
  expect([await rowsOf("db/data"), await rowsOf("db/log@both")]).toEqual(["data", "log"]);
});

test.each([
  ["", "is empty"],
  [entry("rows", "new").toString(), "truncated"],
  [archiveOf().toString(), "no entries"],
  ["x".repeat(600), "not a tar archive"],
])("a bad archive changes nothing, and leaves no snapshot: %#", async (archive, reason) => {
  const { run, exitsWith, rowsOf, snapshots } = commandsIn(reason.replaceAll(" ", "-"));
  await run("volume import volume:db - --node n2", tarOf("old"));
  expect(await exitsWith(1, "volume import db - --replace", archive)).toContain(reason);
  expect([await rowsOf("db"), await snapshots()]).toEqual(["old", []]);
});

test("an import of several volumes changes none unless all archives arrive, and keeps a group on one node", async () => {
  const stored = async () =>
    (await client.allVolumes()).nodes.flatMap(({ nodeName, volumes }) =>
      volumes.filter(({ namespace }) => namespace === "several").map(() => nodeName),
    );
  async function* failing(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(tarOf("whole"));
    throw new Error("a file changed");
  }
  const [a, b] = [sourceOf("several", "a"), sourceOf("several", "b")];
  await expect(importAll([a, { ...b, open: () => streamOf(failing()) }])).rejects.toThrow("a file changed");
  expect([await stored(), await commandsIn("several").snapshots()]).toEqual([[], []]);
  await importAll([{ ...a, node: node.world.node(2).id }, b]);
  expect(await stored()).toEqual(["n2", "n2"]);
});

test("the node ends the import and removes the temporary snapshot of a client that is gone", async () => {
  await commandsIn("gone").run("volume import volume:db -", tarOf("old"));
  const of = { namespace: "gone", volume: "db" };
  await client.snapshots.take({ of, temporary: true });
  await client.snapshots.beginImport({
    of,
    name: "x",
    atMs: 0,
    volumes: ["db"],
    bytes: 0,
    archive: { replace: true },
  });
  await waitFor("the snapshot", async () => (await commandsIn("gone").snapshots()).length === 1);
  await waitFor("the clean-up", async () => {
    const { snapshots, operations } = await client.snapshots.list({ namespace: "gone" });
    return snapshots.length === 0 && operations.at(-1)?.problem?.message.includes("sent nothing") === true;
  });
});

test("an archive that arrives before its draft exists is accepted", async () => {
  const { snapshots } = node.agent;
  const request = { of: { namespace: "early", volume: "db" }, name: "x", atMs: 0, volumes: ["db"], bytes: 0 };
  const begun = await snapshots.beginImport({ ...request, archive: {}, node: node.world.node(1).id }, {});
  expect(begun.stage).toBe("preparing");
  await snapshots.writeArchive(begun, chunksOf(Buffer.from(tarOf("new"))), {});
});

test("the storage quota counts the bytes of an archive of unknown size once", async () => {
  const { run, exitsWith, snapshots } = commandsIn("quota");
  await run("namespace quota quota --storage 1Mi");
  const editor = commandsIn(
    "quota",
    await userAt(node, { name: "quinn", role: "editor", namespaces: ["quota"] }),
  );
  expect(await exitsWith(1, "volume import volume:db -", tarOf("x".repeat(1_200_000)))).toContain("quota");
  expect(await snapshots()).toEqual([]);
  await editor.run("volume import volume:db -", tarOf("x".repeat(700_000)));
});

test("editors import and export only their own data, and viewers neither", async () => {
  const user = async (name: string, role: "editor" | "viewer") =>
    commandsIn("roles", await userAt(node, { name, role, namespaces: ["roles"] }));
  const [operator, editor, viewer] = [
    commandsIn("roles"),
    await user("eve", "editor"),
    await user("val", "viewer"),
  ];
  await editor.run("volume import volume:db - --node n2", tarOf("mine"));
  await editor.apply(web);
  expect(await editor.rowsOf("db")).toBe("mine");
  await editor.run("volume snapshot db --name x");
  await operator.apply("{name: host, image: web, privileged: true, mounts: [data:/data]}");
  await operator.run("volume snapshot host --name x");
  for (const [who, words] of [
    [viewer, "import volume:new -"],
    [viewer, "export db@x -"],
    [editor, "import first/volume:new -"],
    [editor, "import host - --replace"],
    [editor, "export host -"],
    [editor, "export host@x -"],
  ] as const)
    expect(await who.exitsWith(1, `volume ${words}`, tarOf(""))).toMatch(/operator|editor|no access/);
});

test("an export refuses a folder with files, and leaves nothing after a failure", async () => {
  const { exitsWith } = commandsIn("absent");
  const path = newPath();
  expect(await exitsWith(1, `volume export volume:db ${path}`)).toContain("has no data");
  expect(readdirSync(join(path, ".."))).toEqual([]);
  expect(await exitsWith(1, `volume export volume:db ${node.directory}`)).toContain("not an empty folder");
  expect(await exitsWith(2, `volume export volume:db ${path}.tar.gz`)).toContain("| gzip");
});

test("an export does not write through a symlink that replaces its temporary folder", async () => {
  await importAll([sourceOf("swapped", "db")]);
  const source = await findTarget(client, [{ data: { namespace: "swapped", volume: "db" } }]);
  const [parent, outside] = [dirname(newPath()), dirname(newPath())];
  const exported = exportToFolder(newInvocation(), source, join(parent, "data"));
  const staging = join(parent, readdirSync(parent).join());
  renameSync(staging, join(parent, "moved"));
  symlinkSync(outside, staging);
  await exported;
  expect([readdirSync(outside), readdirSync(join(parent, "moved"))]).toEqual([[], ["rows"]]);
});
