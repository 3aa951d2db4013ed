/**
 * Tests that the bind-mount directories of a Compose file are created with their deployment, and not if it is
 * rejected.
 */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const project = (folder: string): string =>
  `name: shop\nservices:\n  web: { image: web, volumes: ["${folder}:/data"] }\n`;

test("a rejected deployment leaves no new directory, and removes no existing one", async () => {
  const { deployments } = node.agent;
  const refusing = spyOn(deployments, "declare").mockResolvedValue({
    ok: false,
    error: { code: "unplaceable", message: "no room" },
  });
  const there = join(node.directory, "there");
  mkdirSync(there);
  expect((await node.muster("apply -f -", project(join(there, "a/b")))).code).toBe(1);
  expect([existsSync(there), existsSync(join(there, "a"))]).toEqual([true, false]);
  refusing.mockRestore();
  expect((await node.muster("apply -f -", project(join(there, "a/b")))).code).toBe(0);
  expect(existsSync(join(there, "a/b"))).toBe(true);
});

test("a bind-mounted file with inline content is written only if its service is accepted", async () => {
  const path = join(node.directory, "conf/app.conf");
  const volume = `{ type: bind, source: "${path}", target: /app.conf, content: "a=b" }`;
  const file = `name: shop\nservices:\n  web: { image: web, volumes: [${volume}] }\n`;
  const refusing = spyOn(node.agent.deployments, "declare").mockResolvedValue({
    ok: false,
    error: { code: "unplaceable", message: "no room" },
  });
  expect((await node.muster("apply -f -", file)).code).toBe(1);
  expect(existsSync(join(node.directory, "conf"))).toBe(false);
  refusing.mockRestore();
  expect((await node.muster("apply -f -", file)).code).toBe(0);
  expect(readFileSync(path, "utf8")).toBe("a=b");
});

test("no directory is created without an agent, and a directory that cannot be created is reported", async () => {
  const file = join(node.directory, "file");
  writeFileSync(file, "");
  expect((await node.muster("apply -f -", project(join(file, "a")))).errors).toContain(
    `cannot create the mount source ${file}/a`,
  );
  await node.api.close(0);
  const folder = join(node.directory, "new");
  expect((await node.muster("apply -f -", project(folder))).code).toBe(3);
  expect(existsSync(folder)).toBe(false);
});

test("a mounted file that was edited after the start gets a note, until the service restarts", async () => {
  const [path, data] = [join(node.directory, "app.conf"), join(node.directory, "rows")];
  const file = `name: shop\nservices:\n  web: { image: web, volumes: ["${path}:/app.conf", "${data}:/rows"] }\n`;
  const outputOf = async (words: string): Promise<string> => {
    const { out, errors } = await node.muster(words, file);
    return out + errors;
  };
  const machine = node.world.node(1);
  const setClock = (aheadMs: number): void => {
    machine.skewMs = Date.now() + aheadMs - machine.machine.clock.wallMs();
  };
  writeFileSync(path, "a=b");
  writeFileSync(data, new Uint8Array([0, 255, 0]));
  setClock(-3_600_000);
  expect(await outputOf("apply -f - --wait")).not.toContain("muster restart");
  for (const words of ["plan -f -", "apply -f -"])
    expect(await outputOf(words)).toContain(
      "app.conf changed after the service started; if it reads that file",
    );
  setClock(1_000);
  await outputOf("restart shop/web --wait");
  expect(await outputOf("apply -f -")).not.toContain("muster restart");
});
