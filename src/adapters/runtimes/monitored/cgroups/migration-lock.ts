/**
 * Shortens runc's wait for the kernel's cgroup migration lock, `cgroup_threadgroup_rwsem`.
 *
 * The first write to any `cgroup.procs` after a pause waits for an RCU grace period, about 10 ms. Writes that
 * follow closely do not wait. The agent therefore moves itself into its current cgroup, which changes
 * nothing, so that the grace period passes while conmon and runc are still loading. The mount option
 * `favordynmods` also removes the wait, but slows down every fork and exit on the machine.
 */
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import type { CgroupTree } from "./cgroups.ts";

export class MigrationLock {
  readonly #unified: string | undefined;
  #isWarming = false;
  /** The `cgroup.procs` that listed the agent. The file also lists every conmon, so it is read only once. */
  #checkedPath: string | undefined;

  constructor({ unified }: CgroupTree) {
    this.#unified = unified;
  }

  /** Blocks at most one thread of the I/O pool, and never rejects. */
  async warmUp(membershipPath = "/proc/self/cgroup"): Promise<void> {
    if (this.#unified === undefined || this.#isWarming) return;
    this.#isWarming = true;
    try {
      const own = /^0::(.*)$/m.exec(readFileSync(membershipPath, "utf8"))?.[1];
      if (own === undefined) return;
      const path = `${this.#unified}${own}/cgroup.procs`;
      const pid = String(process.pid);
      // In a cgroup namespace, the mount can have another root, and the path then names a different cgroup.
      if (path !== this.#checkedPath && !readFileSync(path, "utf8").split("\n").includes(pid)) return;
      this.#checkedPath = path;
      await writeFile(path, pid);
    } catch {
      // The container still starts, after the usual wait.
    } finally {
      this.#isWarming = false;
    }
  }
}
