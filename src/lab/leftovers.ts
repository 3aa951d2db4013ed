/**
 * Cleanup of a lab's processes, network namespaces and cgroups, found by their names, which contain the lab's
 * name. The cleanup needs no state file, so it also works after `lab up` was killed halfway.
 */
import { existsSync, readdirSync } from "node:fs";
import { removeCgroups, thawCgroups } from "./cgroups.ts";
import { command } from "./command.ts";
import { LabError } from "./errors.ts";
import { findMarked, machineMark, powerOffMarked } from "./machine.ts";
import { killProcess } from "./processes.ts";

/**
 * Maximum number of cleanup rounds. A child of a killed `lab up` may still be creating resources, so cleanup
 * repeats until a round finds nothing.
 */
const passesMax = 20;
const pauseMs = 20;

export function labPrefix(name: string): string {
  return `muster-${name}`;
}

/** Returns whether machines or network namespaces of a lab with this name exist, in any directory. */
export function labExists(name: string): boolean {
  const mark = machineMark(name, "");
  return networkNamespaces(name).length > 0 || findMarked((argument) => argument.startsWith(mark)).length > 0;
}

/**
 * Removes the lab's processes, namespaces and cgroups. Resolves with true if any process or namespace
 * existed.
 */
export async function removeLeftovers(name: string): Promise<boolean> {
  const mark = machineMark(name, "");
  let hasFound = false;
  for (let pass = 0; pass < passesMax; pass++) {
    const processes = await powerOffMarked((argument) => argument.startsWith(mark), labPrefix(name));
    // An interrupted `lab kill` can leave frozen processes whose init process no longer shows its marker.
    thawCgroups(labPrefix(name));
    const namespaces = networkNamespaces(name);
    for (const namespace of namespaces) {
      await killProcessesIn(namespace);
      await command(["ip", "netns", "del", namespace], { mayFail: true });
    }
    if (processes + namespaces.length === 0) break;
    hasFound = true;
    await Bun.sleep(pauseMs);
  }
  if (!(await removeCgroups(labPrefix(name)))) {
    throw new LabError(
      `the cgroups of lab ${name} are still in use`,
      { code: "unsuitable", what: `/sys/fs/cgroup/*/${labPrefix(name)}` },
      {
        next: `stop the processes listed in cgroup.procs under /sys/fs/cgroup/*/${labPrefix(name)}, then run: muster lab down`,
      },
    );
  }
  return hasFound;
}

/**
 * Kills the processes in a network namespace. `ip netns del` removes only the name, so a surviving process
 * (such as the lab's image registry) would leak the namespace.
 */
async function killProcessesIn(namespace: string): Promise<void> {
  for (let pass = 0; pass < passesMax; pass++) {
    const listed = (await command(["ip", "netns", "pids", namespace], { mayFail: true })) ?? "";
    const pids = (listed.match(/\d+/g) ?? []).map(Number);
    // Do nothing if this process is itself inside the namespace, because it would kill itself and its `ip`
    // child process.
    if (pids.length === 0 || pids.includes(process.pid)) return;
    for (const pid of pids) killProcess(pid);
    await Bun.sleep(pauseMs);
  }
}

function networkNamespaces(name: string): readonly string[] {
  const directory = "/run/netns";
  if (!existsSync(directory)) return [];
  return readdirSync(directory).filter((one) => one.startsWith(`${labPrefix(name)}-`));
}
