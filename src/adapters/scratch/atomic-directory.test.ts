import { afterEach, beforeEach, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { writeAtomicDirectory } from "./atomic-directory.ts";

let root: string;
beforeEach(() => {
  root = join(fs.mkdtempSync(join(tmpdir(), "muster-atomic-")), "set");
});
afterEach(() => fs.rmSync(dirname(root), { recursive: true }));

function write(contents: Record<string, string>, mountPoints: readonly string[] = []): string {
  const files = Object.entries(contents).map(([path, content]) => ({ path, content, mode: 0o440 }));
  return writeAtomicDirectory(root, { name: "set", files, group: 0, mountPoints });
}
const read = (path: string): string => fs.readFileSync(join(root, path), "utf8");

test("an update swaps ..data once, and adds and removes the links of files", () => {
  const first = write({ a: "1", "b/c": "2" });
  expect(write({ a: "1", "b/c": "2" })).toBe(first);
  const second = write({ b: "3", d: "4" });
  expect(fs.readdirSync(root).sort()).toEqual([basename(second), "..data", "b", "d"]);
  expect([fs.readlinkSync(join(root, "d")), read("b")]).toEqual(["..data/d", "3"]);
});

test("no symlink is at or above a nested mount point", () => {
  write({ "a/b": "1", "a/c": "2" }, ["a/c"]);
  expect(fs.lstatSync(join(root, "a")).isDirectory()).toBe(true);
  expect([fs.readdirSync(join(root, "a")), read("a/b")]).toEqual([["b"], "1"]);
});

// kubernetes/kubernetes#121472
test("a write repairs the links that an interrupted write left", () => {
  write({ a: "1" });
  for (const path of [`${root}.digest`, join(root, "a")]) fs.unlinkSync(path);
  fs.symlinkSync("..gone", join(root, "..data_tmp"));
  write({ a: "1" });
  expect(read("a")).toBe("1");
});

test.each(["x".repeat(300), "a/../../b", "..data"])("a write that fails keeps the old files (%#)", (path) => {
  write({ a: "1" });
  expect(() => write({ a: "2", [path]: "" })).toThrow();
  expect(read("a")).toBe("1");
});
