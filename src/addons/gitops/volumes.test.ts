/** Tests reconcile rounds for shared replicated volumes, against an in-memory fleet. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { mountedAt } from "../../../test/mounted-files.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { round } from "./round.ts";
import type { Status } from "./status.ts";

const self = { namespace: "shop", name: "gitops" };
let node: MemoryNode;
let editor: User;
let output: string[];

beforeEach(async () => {
  node = await createMemoryNode({ nodes: 3 });
  editor = userAt(node, { name: "gitops", role: "editor", namespaces: ["shop"] });
  output = [];
});
afterEach(() => editor.close().then(() => node.close()));

async function sync(text: string): Promise<Status> {
  const folder = join(node.directory, "tree");
  await Bun.write(join(folder, "all.yaml"), text);
  const { signal } = new AbortController();
  return round(
    { client: editor.client, self, values: { path: "all.yaml" }, signal, log: (line) => output.push(line) },
    async () => ({ commit: `${Bun.hash(text)}`, subject: "change", folder }),
  );
}

/** Runs rounds until the mounts are as given, and checks that a further round writes nothing. */
async function converge(text: string, areReplicated: readonly boolean[]): Promise<void> {
  await waitFor(
    "the commit runs",
    async () =>
      (await sync(text)).outcome === "applied" &&
      Bun.deepEquals(
        mountedAt(node, "/data").map(({ isReplicated }) => isReplicated),
        areReplicated,
      ),
  );
  const declare = spyOn(editor.client, "declare");
  const { outcome, putBack, trouble } = await sync(text);
  expect([outcome, putBack, trouble]).toEqual(["applied", [], undefined]);
  expect(declare).not.toHaveBeenCalled();
  declare.mockRestore();
  expect(output.join("\n")).not.toContain("volume--");
}

const project = (keys: string, ...names: readonly string[]): string =>
  `services: {${names.map((name) => `${name}: {image: web, restart: always, volumes: ["uploads:/data"]}`).join()}}\nvolumes: {uploads: {${keys}}}`;
const volume = "{volume: uploads, copies: 2}";
const user = (name: string): string =>
  `{name: ${name}, image: web, resources: {memory: 32Mi}, mounts: [{volume: uploads, target: /data, shared: true}]}`;
const holder = () => editor.client.inspect({ namespace: "shop", name: "volume--uploads" });

test("commits convert a volume to a replicated one and back, and keep its data", async () => {
  await converge(project("", "web", "old"), [false, false]);
  await mountedAt(node, "/data")[0]?.write("photo", "cat");
  await converge(project("x-muster-copies: 2", "web"), [true]);
  await converge(project("", "web"), [false]);
  expect(mountedAt(node, "/data")[0]?.read("photo")).toBe("cat");
});

test("a removed volume stays until its last user is gone", async () => {
  const file = `${volume}\n---\n${user("web")}`;
  await converge(file, [true]);
  await editor.muster("apply -f - -n shop", user("manual"));
  await converge(file, [true, true]);
  expect(await sync(file.replace("copies: 2", "copies: 1"))).toMatchObject({ outcome: "refused" });
  const rest = "{name: web, image: web}";
  await converge(rest, [true]);
  expect((await sync(rest)).notes).toEqual([expect.stringContaining("still mounted by manual")]);
  await editor.muster("delete manual --yes -n shop --wait");
  await converge(rest, []);
  expect(output).toContain("volume uploads: unmounted");
});

test("a repository that only mounts a volume neither owns nor converts it", async () => {
  await editor.muster("apply -f - -n shop", volume);
  await converge(project("", "web").replace("restart", "mem_reservation: 32m, restart"), [true]);
  const { spec } = await holder();
  expect(spec.application).toBeUndefined();
  expect(spec.holder?.userResources?.memoryBytes).toBe(2 ** 25);
});

test("a commit that renames a project folder is refused until its service is deleted", async () => {
  const file = (folder: string): string => project("", "web").replace('"uploads:', `"${folder}:`);
  await converge(file("./uploads"), [false]);
  await mountedAt(node, "/data")[0]?.write("photo", "cat");
  await converge(file("./uploads").replace("uploads: {}", "uploads: {x-muster-copies: 2}"), [true]);
  await converge(file("./uploads"), [false]);
  expect(await sync(file("./photos"))).toMatchObject({
    outcome: "refused",
    faults: [
      expect.stringContaining("has its data in the volume uploads"),
      expect.stringMatching(/muster delete shop\/web.*commit$/),
    ],
  });
  expect(mountedAt(node, "/data")[0]?.read("photo")).toBe("cat");
  await editor.muster("delete shop/web --yes --wait");
  await converge(file("./photos"), [false]);
  expect(mountedAt(node, "/data")[0]?.read("photo")).toBeUndefined();
});
