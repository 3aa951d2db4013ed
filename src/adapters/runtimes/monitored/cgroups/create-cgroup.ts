/** Creates cgroups with limits, for processes that do not run under an OCI runtime. */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readIfExists } from "../../../../linux/files.ts";
import { type CgroupTree, missingCgroupFeatures } from "./cgroups.ts";
import { cpuPeriodMicros } from "../../../../model/usage/usage.ts";

/**
 * The v1 controller in which no cgroup is created, because a new cpuset cgroup accepts no process until
 * `cpuset.cpus` and `cpuset.mems` are set.
 */
const skippedController = "cpuset";

export interface GroupLimits {
  /** 0 means no limit, in all fields. */
  readonly cpuMillis: number;
  readonly memoryBytes: number;
  readonly pids: number;
}

/** The kernel refuses quotas under one millisecond. */
const quotaUsMin = 1_000;

/**
 * Creates the cgroup in every hierarchy and sets its limits. Returns the `cgroup.procs` files that a process
 * writes to join it.
 */
export function createCgroup(tree: CgroupTree, group: string, limits: GroupLimits): readonly string[] {
  const { controllers, isV2 } = tree;
  const mounts = isV2
    ? tree.mounts
    : tree.mounts.filter((path) => path !== controllers.get(skippedController));
  for (const mount of mounts) {
    mkdirSync(join(mount, group), { recursive: true });
    if (isV2) enableControllers(mount, group);
  }
  const set = (controller: string, file: string, value: string): void => {
    const mount = controllers.get(controller);
    if (mount !== undefined) writeFileSync(join(mount, group, file), value);
  };
  const quotaUs = Math.max(quotaUsMin, Math.round((limits.cpuMillis * cpuPeriodMicros) / 1_000));
  const hasQuota = limits.cpuMillis > 0 && !missingCgroupFeatures(tree).includes("cpu-quota");
  if (hasQuota && isV2) set("cpu", "cpu.max", `${quotaUs} ${cpuPeriodMicros}`);
  if (hasQuota && !isV2) {
    set("cpu", "cpu.cfs_period_us", String(cpuPeriodMicros));
    set("cpu", "cpu.cfs_quota_us", String(quotaUs));
  }
  if (limits.memoryBytes > 0)
    set("memory", isV2 ? "memory.max" : "memory.limit_in_bytes", String(limits.memoryBytes));
  if (limits.memoryBytes > 0) limitSwap(tree, group, limits.memoryBytes);
  if (limits.pids > 0) set("pids", "pids.max", String(limits.pids));
  return mounts.map((mount) => join(mount, group, "cgroup.procs"));
}

/** Makes swap count against the memory limit. Does nothing on kernels without swap accounting. */
function limitSwap({ controllers, isV2 }: CgroupTree, group: string, memoryBytes: number): void {
  const mount = controllers.get("memory");
  if (mount === undefined) return;
  const [file, value] = isV2
    ? ["memory.swap.max", "0"]
    : ["memory.memsw.limit_in_bytes", String(memoryBytes)];
  const path = join(mount, group, file);
  if (existsSync(path)) writeFileSync(path, value);
}

/** Enables the controllers in all ancestors, as cgroup v2 requires. */
function enableControllers(mount: string, group: string): void {
  const parts = group.split("/").filter((part) => part !== "");
  for (let depth = 0; depth < parts.length; depth += 1) {
    const control = join(mount, ...parts.slice(0, depth), "cgroup.subtree_control");
    // Skip controllers that are already enabled, because the ancestors may belong to systemd.
    const enabled = (readIfExists(control) ?? "").trim().split(" ");
    for (const controller of ["cpu", "memory", "pids", "io"].filter((one) => !enabled.includes(one)))
      try {
        writeFileSync(control, `+${controller}`);
      } catch {
        // If a controller is unavailable, its limit is not enforced, and the node has a warning.
      }
  }
}
