import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  cgroupProcesses,
  hasSwapLimit,
  missingCgroupFeatures,
  oomKills,
  readCgroupTree,
  removeNodeCgroup,
} from "./cgroups.ts";
import { createCgroup } from "./create-cgroup.ts";
import { MigrationLock } from "./migration-lock.ts";

let root: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-cgroups-"));
});
afterEach(() => rmSync(root, { recursive: true }));

function file(path: string, text: string): void {
  mkdirSync(join(root, path, ".."), { recursive: true });
  writeFileSync(join(root, path), text);
}

test("on cgroup v2, OOM kills, swap support and processes are read from the v2 files", () => {
  file("cgroup.controllers", "cpuset cpu io memory pids\n");
  const tree = readCgroupTree(`cgroup2 ${root} cgroup2 rw 0 0\n`);
  expect(hasSwapLimit(tree)).toBe(false);
  file("system.slice/memory.swap.max", "max\n");
  expect(hasSwapLimit(tree)).toBe(true);
  file("m/a/memory.events", "low 0\nhigh 0\nmax 7\noom 3\noom_kill 2\noom_group_kill 0\n");
  expect(oomKills(tree, "/m/a")).toBe(2);
  expect(oomKills(tree, "/m/gone")).toBe(0);
  file("m/a/cgroup.procs", "12\n7\n");
  expect(cgroupProcesses(tree, "/m/a")).toEqual([7, 12]);
});

test("on cgroup v2, a missing controller and missing CPU bandwidth control are detected", () => {
  file("cgroup.controllers", "cpuset cpu io pids\n");
  const tree = readCgroupTree(`cgroup2 ${root} cgroup2 rw 0 0\n`);
  expect(missingCgroupFeatures(tree)).toEqual(["memory"]);
  file("system.slice/cpu.weight", "100\n");
  expect(missingCgroupFeatures(tree)).toEqual(["memory", "cpu-quota"]);
  file("system.slice/cpu.max", "max 100000\n");
  expect(missingCgroupFeatures(tree)).toEqual(["memory"]);
});

test("on cgroup v1, a new cgroup gets no limit that the kernel lacks", () => {
  file("cpu/cpu.shares", "1024\n");
  const tree = readCgroupTree(`cgroup ${root}/cpu cgroup rw,cpu 0 0\n`);
  expect(missingCgroupFeatures(tree)).toEqual(["memory", "pids", "cpu-quota"]);
  createCgroup(tree, "/a", { cpuMillis: 100, memoryBytes: 1_000_000, pids: 7 });
  expect(readdirSync(join(root, "cpu/a"))).toEqual([]);
});

test("the /muster cgroup is removed with its last node, but a custom parent is kept", () => {
  const tree = readCgroupTree(`cgroup2 ${root} cgroup2 rw 0 0\n`);
  for (const group of ["muster/a/x", "muster/b", "theirs/c"])
    mkdirSync(join(root, group), { recursive: true });
  removeNodeCgroup(tree, "/muster/a");
  expect(readdirSync(join(root, "muster"))).toEqual(["b"]);
  removeNodeCgroup(tree, "/muster/b");
  removeNodeCgroup(tree, "/theirs/c");
  expect(readdirSync(root)).toEqual(["theirs"]);
});

test("on cgroup v1, OOM kills and swap come from the memory controller, and processes from every hierarchy", () => {
  const tree = readCgroupTree(
    `cgroup ${root}/memory cgroup rw,memory 0 0\ncgroup ${root}/pids cgroup rw,pids 0 0\n`,
  );
  expect(hasSwapLimit(tree)).toBe(false);
  file("memory/memory.memsw.limit_in_bytes", "1\n");
  expect(hasSwapLimit(tree)).toBe(true);
  file("memory/m/a/memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n");
  expect(oomKills(tree, "/m/a")).toBe(1);
  file("memory/m/a/cgroup.procs", "5\n");
  file("pids/m/a/cgroup.procs", "5\n6\n");
  expect(cgroupProcesses(tree, "/m/a")).toEqual([5, 6]);
});

test("a pure cgroup v2 mount is parsed", () => {
  file("cgroup.controllers", "cpu hugetlb memory\n");
  expect(readCgroupTree(`cgroup2 ${root} cgroup2 rw,nosuid 0 0\nproc /proc proc rw 0 0\n`)).toEqual({
    mounts: [root],
    controllers: new Map([
      ["cpu", root],
      ["memory", root],
    ]),
    unified: root,
    isV2: true,
  });
});

test("other cgroup mounts are ignored if /sys/fs/cgroup is cgroup v2", () => {
  const mounts = [
    "cgroup2 /sys/fs/cgroup cgroup2 rw 0 0",
    "net_cls /sys/fs/cgroup/net_cls cgroup rw,net_cls 0 0",
    "none /run/cilium/cgroupv2 cgroup2 rw 0 0",
  ].join("\n");
  expect(readCgroupTree(mounts)).toMatchObject({
    mounts: ["/sys/fs/cgroup"],
    unified: "/sys/fs/cgroup",
    isV2: true,
  });
});

test("a cgroup's processes include those of its descendants, but none of another PID namespace", () => {
  file("m/a/cgroup.procs", "0\n");
  file("m/a/init/cgroup.procs", "10\n");
  file("m/a/docker/b/cgroup.procs", "9\n");
  expect(cgroupProcesses(readCgroupTree(`cgroup2 ${root} cgroup2 rw 0 0\n`), "/m/a")).toEqual([9, 10]);
});

test("hybrid cgroup v1 and v2 mounts are parsed", () => {
  const mounts = [
    "tmpfs /sys/fs/cgroup tmpfs rw 0 0",
    "cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0",
    "cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,cpu,cpuacct 0 0",
    "cgroup /sys/fs/cgroup/memory cgroup rw,memory 0 0",
  ].join("\n");
  expect(readCgroupTree(mounts)).toEqual({
    mounts: ["/sys/fs/cgroup/unified", "/sys/fs/cgroup/cpu,cpuacct", "/sys/fs/cgroup/memory"],
    controllers: new Map([
      ["cpu", "/sys/fs/cgroup/cpu,cpuacct"],
      ["cpuacct", "/sys/fs/cgroup/cpu,cpuacct"],
      ["memory", "/sys/fs/cgroup/memory"],
    ]),
    unified: "/sys/fs/cgroup/unified",
    isV2: false,
  });
});

test("warming up the migration lock moves the agent only into the cgroup that already contains it", async () => {
  const lock = new MigrationLock(readCgroupTree(`cgroup2 ${root} cgroup2 rw 0 0\n`));
  file("other/cgroup.procs", "0\n");
  file("own/cgroup.procs", `0\n${process.pid}\n`);
  for (const group of ["missing", "other", "own"]) {
    file("membership", `1:cpu:/other\n0::/${group}\n`);
    await lock.warmUp(join(root, "membership"));
  }
  expect(readFileSync(join(root, "other/cgroup.procs"), "utf8")).toBe("0\n");
  expect(readFileSync(join(root, "own/cgroup.procs"), "utf8")).toBe(String(process.pid));
});
