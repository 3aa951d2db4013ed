/** The limits of a quota that a machine's kernel cannot enforce. */
import { causeText, type Cause } from "../causes/cause.ts";
import { isVm } from "../runtimes/advertised.ts";
import type { PlacementRequest } from "../scheduling/offers.ts";
import type { Quota } from "./quota.ts";

/**
 * Returns why a machine without the cgroup features in `missing` cannot confine a replica to its quota. A replica with
 * host access is exempt, because only an operator can declare it. A VM has a fixed memory size.
 */
export function unenforcedLimit(
  { cpuMillis, memoryBytes }: Quota,
  missing: readonly string[],
  { access, runtime }: Pick<PlacementRequest, "access" | "runtime">,
): Cause | undefined {
  if (access !== undefined) return undefined;
  if (memoryBytes !== undefined && missing.includes("memory") && !isVm(runtime))
    return causeText("quota-unenforced", { resource: "memory" });
  const lacksCpu = cpuMillis !== undefined && (missing.includes("cpu") || missing.includes("cpu-quota"));
  return lacksCpu ? causeText("quota-unenforced", { resource: "CPU" }) : undefined;
}
