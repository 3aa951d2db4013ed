import { afterAll, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { claimDataDirectory } from "./data-directory.ts";

const root = mkdtempSync(join(tmpdir(), "muster-data-"));
afterAll(() => rmSync(root, { recursive: true }));

test("a new data directory has mode 0700 and can be claimed again", () => {
  const path = join(root, "a", "b");
  claimDataDirectory(path);
  expect(statSync(path).mode & 0o777).toBe(0o700);
  writeFileSync(join(path, "muster.db"), "");
  writeFileSync(join(path, "agent.log"), "");
  claimDataDirectory(path);
});

test("entries that the agent creates are recognized even when the store is missing", () => {
  const text = readFileSync(join(import.meta.dir, "compose.ts"), "utf8");
  const names = [...text.matchAll(/\bdataDirectory, "([\w.-]+)"/g)].map(([, name = ""]) => name);
  expect(names).toContain("volumes");
  const path = join(root, "left");
  for (const name of names) mkdirSync(join(path, name), { recursive: true });
  claimDataDirectory(path);
  rmSync(path, { recursive: true });
});

test("a directory with unrelated files is rejected and left unchanged", () => {
  writeFileSync(join(root, "precious"), "x");
  expect(() => claimDataDirectory(root)).toThrow(/not Muster's: a, precious/);
  expect(readdirSync(root).sort()).toEqual(["a", "precious"]);
});

test("a regular file at the path gives a readable error, not a stack trace", () => {
  expect(() => claimDataDirectory(join(root, "precious"))).toThrow(/cannot use .* as the data directory/);
});

test("a directory that holds only Docker's or containerd's own data is rejected", () => {
  for (const name of ["docker", "containerd"]) {
    const path = join(root, `disk-of-${name}`);
    mkdirSync(join(path, name), { recursive: true });
    expect(() => claimDataDirectory(path)).toThrow(`not Muster's: ${name}`);
    rmSync(path, { recursive: true });
  }
});
