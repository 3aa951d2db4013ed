/** Tests of freezing and reclaim against a directory of plain files that imitates cgroup v2. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { musterCommand } from "../../../../../test/integration/muster-command.ts";
import { waitFor } from "../../../../../test/wait-for.ts";
import { runProgram } from "../../../../linux/run-program.ts";
import type { Clock } from "../../../../ports/clock.ts";
import { processesWithArgument } from "../../../../linux/processes.ts";
import { readCgroupTree, type CgroupTree } from "./cgroups.ts";
import { freezeCgroup, isFrozen } from "./freezer.ts";
import { MemoryReclaimer } from "./reclaim.ts";

const command = [...musterCommand, "internal-reclaim"];
let root: string;
let tree: CgroupTree;
const path = (name: string): string => join(root, "a", name);
const read = (name: string): string => readFileSync(path(name), "utf8").trim();
const write = (name: string, text: string): void => writeFileSync(path(name), `${text}\n`);

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-freezer-"));
  mkdirSync(join(root, "a"));
  writeFileSync(join(root, "cgroup.controllers"), "memory\n");
  tree = readCgroupTree(`cgroup2 ${root} cgroup2 rw 0 0\n`);
  write("memory.current", "4096");
  write("memory.max", "8192");
  write("memory.swap.max", "0");
});
afterEach(() => rmSync(root, { recursive: true }));

/** Returns a clock that jumps to the time of each timer. */
function jumpingClock(): Clock {
  let now = 0;
  return {
    now: () => now,
    wallMs: () => now,
    at: (when, callback) => {
      now = when;
      queueMicrotask(callback);
      return () => {};
    },
  };
}

test("a freeze that never completes thaws the cgroup and rejects", async () => {
  write("cgroup.freeze", "0");
  write("cgroup.events", "populated 1\nfrozen 0");
  await expect(freezeCgroup(tree, "/a", jumpingClock())).rejects.toThrow("did not freeze within 5 s");
  expect(isFrozen(tree, "/a")).toBe(false);
});

test("a freeze rejects on a machine without a freezer", async () => {
  await expect(freezeCgroup(tree, "/a", jumpingClock())).rejects.toThrow("no cgroup freezer");
});

test("a reclaim requests all memory, and forbids swap afterwards", async () => {
  write("memory.reclaim", "");
  await new MemoryReclaimer(tree, command).reclaim("/a");
  expect([read("memory.reclaim"), read("memory.swap.max")]).toEqual(["4096", "0"]);
});

test("ending a blocked reclaim kills its process and forbids swap", async () => {
  await runProgram(["mkfifo", path("memory.reclaim")]);
  const writers = (): number => processesWithArgument(join(root, "a")).length;
  const reclaimer = new MemoryReclaimer(tree, command);
  const done = reclaimer.reclaim("/a");
  await waitFor("the reclaim begins", () => writers() === 1);
  const during = read("memory.swap.max");
  reclaimer.end("/a");
  expect([during, read("memory.swap.max")]).toEqual(["max", "0"]);
  await done;
  await waitFor("the reclaim ends", () => writers() === 0);
});

test.each([
  ["8192", "0"],
  ["max", "max"],
])("with memory.max %s, a restarted agent restores memory.swap.max to %s", (limit, swap) => {
  write("memory.max", limit);
  write("memory.swap.max", "max");
  new MemoryReclaimer(tree, command).end("/a");
  expect(read("memory.swap.max")).toBe(swap);
});
