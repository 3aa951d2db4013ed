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
