/** Folders that a Compose file mounts are made with the deployment that has them, and not for one that is refused. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const project = (folder: string): string =>
  `name: shop\nservices:\n  web: { image: web, volumes: ["${folder}:/data"] }\n`;

test("a refused deployment leaves no folder, and takes none that was there", async () => {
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

test("a file that is brought along goes with its service, and is written once", async () => {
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

test("without an agent none is made, and one that cannot be made is named", async () => {
  const file = join(node.directory, "file");
  writeFileSync(file, "");
  expect((await node.muster("apply -f -", project(join(file, "a")))).errors).toContain(
    `${file}/a is mounted, and cannot be made`,
  );
  await node.api.close(0);
  const folder = join(node.directory, "new");
  expect((await node.muster("apply -f -", project(folder))).code).toBe(3);
  expect(existsSync(folder)).toBe(false);
});
