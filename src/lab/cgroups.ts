/** Prepares, finds, thaws and removes the cgroups of a lab's containers, with cgroup v1, hybrid or v2. */
import { existsSync, readdirSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { cgroupRoot as top, processesBelow, vacateCgroupRoot } from "../linux/cgroup-root.ts";
import { errorMessage } from "../model/error-message.ts";
import { LabError } from "./errors.ts";

const goneWaitMs = 2_000;

/** Makes limits work in a lab inside a container. The agents cannot, because each has its own PID namespace. */
export function prepareCgroups(): void {
  try {
    vacateCgroupRoot();
  } catch (cause) {
    throw new LabError(
      `cannot move this container's processes out of its root cgroup: ${errorMessage(cause)}`,
      { code: "unsuitable", what: top },
      { next: "run the lab in a new privileged container, or in a virtual machine", cause },
    );
  }
}

/**
 * Removes the cgroups of a lab or one of its machines. Waits up to 2 s for the processes in the cgroups to
 * exit, and returns whether all cgroups were removed.
 */
export async function removeCgroups(group: string): Promise<boolean> {
  const until = performance.now() + goneWaitMs;
  for (;;) {
    const left = ["", ...subdirectories(top)].filter((tree) => !removeTree(join(top, tree, group)));
    if (left.length === 0) return true;
    if (performance.now() > until) return false;
    await Bun.sleep(5);
  }
}

/**
 * Thaws a cgroup and its descendants in the v1 freezer, where a frozen process survives SIGKILL until the
 * thaw. A process in the v2 freezer dies without a thaw.
 */
export function thawCgroups(group: string): void {
  const path = join(top, "freezer", group);
  try {
    writeFileSync(join(path, "freezer.state"), "THAWED");
  } catch {
    // The machine has no v1 freezer, or the cgroup does not exist.
  }
  for (const name of subdirectories(path)) thawCgroups(join(group, name));
}

/**
 * Returns the pids in each container of one machine's cgroup. The cgroups show what really runs,
 * independently of the agent.
 */
export function processesByContainer(group: string): ReadonlyMap<string, readonly number[]> {
  const found = new Map<string, readonly number[]>();
  // On a hybrid machine, crun's containers are missing from the v2 hierarchy.
  const tree = [join(top, "pids", group), join(top, "unified", group), join(top, group)].find((path) =>
    existsSync(path),
  );
  if (tree === undefined) return found;
  for (const container of subdirectories(tree)) {
    const pids = processesBelow(join(tree, container));
    if (pids.length > 0) found.set(container, pids);
  }
  return found;
}

function subdirectories(path: string): string[] {
  try {
    return readdirSync(path, { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map((entry) => entry.name);
  } catch {
    return [];
  }
}

/** Returns true if the cgroup no longer exists. */
function removeTree(path: string): boolean {
  if (!existsSync(path)) return true;
  for (const name of subdirectories(path)) removeTree(join(path, name));
  try {
    rmdirSync(path);
    return true;
  } catch {
    return !existsSync(path);
  }
}
