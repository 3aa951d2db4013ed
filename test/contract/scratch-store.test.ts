/** The contract of the scratch store, for the fake and for the local adapter. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { LocalScratch } from "../../src/adapters/scratch/local-scratch.ts";
import { MemoryScratch } from "../../src/adapters/scratch/memory-scratch.ts";
import { runScratchStoreSuite } from "./scratch-store-suite.ts";

let root: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-scratch-"));
});
afterEach(() => rmSync(root, { recursive: true }));

const local = () => new LocalScratch(join(root, "scratch"));
const work = { name: "work" };

runScratchStoreSuite("memory", () => new MemoryScratch());
runScratchStoreSuite("local", local);

test("a local directory has mode 0777 below a private parent, and its removal follows no symlink", async () => {
  const [path, other] = [await local().directory("a", work), await local().directory("b", work)];
  expect([path, dirname(path)].map((one) => statSync(one).mode & 0o7777)).toEqual([0o777, 0o700]);
  writeFileSync(join(other, "kept"), "");
  symlinkSync(other, join(path, "link"));
  await local().remove("a");
  expect(readdirSync(await local().directory("a", work))).toEqual([]);
  expect(readdirSync(await local().directory("b", work))).toEqual(["kept"]);
});
