import { expect, test } from "bun:test";
import { missingForRunsc } from "./detect-runtimes.ts";
import { readCgroupTree } from "./monitored/cgroups/cgroups.ts";

test.each([
  ["cpu,memory", false],
  ["cpu", true],
])("with the controllers %s, runsc lacks a kernel feature: %p", (controllers, isMissing) => {
  const tree = readCgroupTree(`cgroup /sys/fs/cgroup/all cgroup rw,${controllers} 0 0\n`);
  expect(missingForRunsc(tree).some(({ providedBy }) => providedBy === "kernel")).toBe(isMissing);
});
