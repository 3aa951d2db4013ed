/**
 * Memory reclaim for frozen cgroups. The kernel reclaims inside a system call, which can take seconds and
 * which only a signal interrupts. A child process (reclaim-child.ts) therefore does the work.
 *
 * Anonymous memory can only move to swap. In v2, a container with a memory limit has a `memory.swap.max` of 0,
 * which is lifted during the reclaim. v1 limits the sum of memory and swap, and needs no change.
 */
import { readIfExists } from "../../../../linux/files.ts";
import { Semaphore } from "../../../../linux/semaphore.ts";
import { type CgroupTree, writeCgroupFile } from "./cgroups.ts";

interface Reclaim {
  readonly abort: AbortController;
  readonly done: Promise<void>;
}

export class MemoryReclaimer {
  readonly #tree: CgroupTree;
  readonly #command: readonly string[];
  readonly #pending = new Map<string, Reclaim>();
  /** Many replicas can become idle together. Their reclaims run one at a time. */
  readonly #permits = new Semaphore(1);

  constructor(tree: CgroupTree, command: readonly string[]) {
    this.#command = command;
    this.#tree = tree;
  }

  /** Frees as much of the cgroup's memory as the kernel can. */
  async reclaim(group: string): Promise<void> {
    const pending = this.#pending.get(group);
    if (pending !== undefined) return pending.done;
    const abort = new AbortController();
    const aborted = new Promise<void>((resolve) => abort.signal.addEventListener("abort", () => resolve()));
    const done = Promise.race([aborted, this.#permits.run(() => this.#runChild(group, abort.signal))]);
    this.#pending.set(group, { abort, done });
    try {
      await done;
    } finally {
      if (!abort.signal.aborted) this.end(group);
    }
  }

  /** Ends the cgroup's reclaim without waiting. Restores the swap limit, even if an earlier agent lifted it. */
  end(group: string): void {
    this.#pending.get(group)?.abort.abort();
    this.#pending.delete(group);
    this.#setSwapLimit(group, "0");
  }

  close(): void {
    for (const group of this.#pending.keys()) this.end(group);
  }

  async #runChild(group: string, signal: AbortSignal): Promise<void> {
    const mount = this.#tree.controllers.get("memory");
    if (mount === undefined || signal.aborted) return;
    this.#setSwapLimit(group, "max");
    const child = Bun.spawn([...this.#command, `${mount}${group}`], {
      stdio: ["ignore", "ignore", "pipe"],
      signal,
      killSignal: "SIGKILL",
    });
    const [exitCode, stderr] = await Promise.all([child.exited, child.stderr.text()]);
    if (exitCode !== 0 && !signal.aborted)
      throw new Error(stderr.trim() || `the reclaim process exited with code ${exitCode}`);
  }

  #setSwapLimit(group: string, limit: "0" | "max"): void {
    const mount = this.#tree.controllers.get("memory");
    if (mount === undefined || !this.#tree.isV2) return;
    const hasMemoryLimit = /^\d/.test(readIfExists(`${mount}${group}/memory.max`) ?? "");
    if (hasMemoryLimit) writeCgroupFile(`${mount}${group}/memory.swap.max`, limit);
  }
}
