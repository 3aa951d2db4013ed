/**
 * The root of the cgroup file system, and the processes below it. Inside a container, that root is an ordinary cgroup
 * with the container's processes, and cgroup v2 gives no memory controller to the children of such a cgroup ("no
 * internal processes").
 */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { isErrno, readIfExists } from "./files.ts";

export const cgroupRoot = "/sys/fs/cgroup";

/** Docker's own images for nested containers use the same name. */
const leafName = "init";
/** A process that forks during a round can leave a child behind. */
const roundsMax = 50;

/**
 * Returns whether the machine runs on cgroup v2, given the text of /proc/self/mounts. As for systemd and runc, only
 * the root counts: VPN clients and CNI plugins mount further hierarchies of either version.
 */
export function hasUnifiedRoot(mounts: string): boolean {
  const fields = mounts.split("\n").map((line) => line.split(" "));
  return fields.findLast(([, path]) => path === cgroupRoot)?.[2] === "cgroup2";
}

/**
 * Inside a container with cgroup v2, moves the root cgroup's processes into a child, and enables the controllers.
 * Does nothing elsewhere. Throws if the root cannot be emptied.
 */
export function vacateCgroupRoot(): void {
  // The machine's real root has no `cgroup.type`, and is exempt from the rule.
  if (!existsSync(`${cgroupRoot}/cgroup.type`)) return;
  const wordsOf = (file: string): readonly string[] =>
    readIfExists(`${cgroupRoot}/${file}`)?.match(/\S+/g) ?? [];
  if (wordsOf("cgroup.procs").length === 0) return;
  const controllers = wordsOf("cgroup.controllers").map((name) => `+${name}`);
  mkdirSync(`${cgroupRoot}/${leafName}`, { recursive: true });
  for (let round = 0; round < roundsMax; round++) {
    // A process of another PID namespace is listed as 0, and cannot be moved.
    for (const pid of wordsOf("cgroup.procs").filter((one) => one !== "0"))
      tryWrite(`${leafName}/cgroup.procs`, pid, "ESRCH");
    // After this write, the kernel admits no process to the root, and `docker exec` uses the cgroup of PID 1.
    if (tryWrite("cgroup.subtree_control", controllers.join(" "), "EBUSY")) return;
  }
  throw new Error(`${cgroupRoot}/cgroup.procs still lists processes`);
}

/** Returns the pids in a cgroup's directory and its subdirectories. Omits processes of other PID namespaces. */
export function processesBelow(directory: string): readonly number[] {
  try {
    const own = readIfExists(`${directory}/cgroup.procs`)?.match(/^[1-9]\d*$/gm) ?? [];
    const children = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isDirectory());
    return [...own.map(Number), ...children.flatMap(({ name }) => processesBelow(`${directory}/${name}`))];
  } catch (error) {
    // The processes of a threaded cgroup, which gives EOPNOTSUPP, are listed by an ancestor.
    if (isErrno(error, "ENOENT", "ENODEV", "ENOTSUP", "EOPNOTSUPP")) return [];
    throw error;
  }
}

function tryWrite(file: string, text: string, expectedError: string): boolean {
  try {
    writeFileSync(`${cgroupRoot}/${file}`, text);
    return true;
  } catch (error) {
    if (isErrno(error, expectedError)) return false;
    throw error;
  }
}
