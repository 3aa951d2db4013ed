/** Process measurements for benchmarks: start time, memory and CPU usage. */
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { allPids, parentOf } from "../../src/lab/processes.ts";

export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;
}

function read(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    // The process has exited.
    return "";
  }
}

function argumentsOf(pid: number): readonly string[] {
  return read(`/proc/${pid}/cmdline`).split("\0").slice(0, -1);
}

/** Returns the processes whose command line contains `text`, except this process and its parent. */
export function processesNaming(text: string): readonly number[] {
  const own = new Set([process.pid, process.ppid]);
  return allPids().filter((pid) => !own.has(pid) && argumentsOf(pid).some((word) => word.includes(text)));
}

/** Returns the processes whose last argument is `word`. */
function processesEndingWith(word: string): readonly number[] {
  return allPids().filter((pid) => argumentsOf(pid).at(-1) === word);
}

/**
 * Times container starts. The container opens a FIFO when it starts, so the benchmark uses no CPU for
 * polling.
 */
export class StartTimer {
  /** The host directory that is mounted at `target` in the containers. */
  readonly directory: string;
  readonly target = "/begun";

  constructor(directory: string) {
    this.directory = directory;
  }

  /**
   * Returns the milliseconds from the call of `begin` to the first instruction of the container that it
   * starts.
   */
  async timed(mark: string, begin: () => Promise<unknown>): Promise<number> {
    const fifo = join(this.directory, mark);
    await run(["mkfifo", fifo]);
    const startedAt = performance.now();
    const begun = readFile(fifo).then(() => performance.now());
    const [at] = await Promise.all([begun, begin()]);
    return at - startedAt;
  }

  /**
   * Returns a command that signals its start, and exits immediately on SIGTERM. `mark` is the last argument
   * of its `sleep` process.
   */
  program(mark: string): readonly string[] {
    return ["/bin/sh", "-c", `: > ${this.target}/${mark}; trap 'exit 0' TERM; sleep ${mark} & wait`];
  }
}

/** Resolves once `count` processes run `sleep MARK`. */
export async function untilProgramsRun(mark: string, count: number, timeoutMs = 180_000): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const running = processesEndingWith(mark).filter(
      (pid) => argumentsOf(pid)[0]?.endsWith("sleep") === true,
    );
    if (running.length === count) return;
    if (performance.now() > deadline)
      throw new Error(`${running.length} of ${count} programs run after ${timeoutMs} ms`);
    await Bun.sleep(20);
  }
}

export interface MemoryUsage {
  readonly rssMiB: number;
  readonly anonymousMiB: number;
  /** Proportional set size: each shared page is divided among the processes that map it. */
  readonly pssMiB: number;
}

export function memoryUsageOf(pids: readonly number[]): MemoryUsage {
  let rss = 0;
  let pss = 0;
  let anonymous = 0;
  for (const pid of pids) {
    const text = read(`/proc/${pid}/smaps_rollup`);
    rss += Number(/^Rss:\s+(\d+)/m.exec(text)?.[1] ?? 0);
    anonymous += Number(/^Anonymous:\s+(\d+)/m.exec(text)?.[1] ?? 0);
    pss += Number(/^Pss:\s+(\d+)/m.exec(text)?.[1] ?? 0);
  }
  return { rssMiB: rss / 1024, pssMiB: pss / 1024, anonymousMiB: anonymous / 1024 };
}

/** Returns `MemAvailable` (proc_meminfo(5)), which also reflects memory that the kernel uses. */
export function availableMiB(): number {
  return Number(/^MemAvailable:\s+(\d+)/m.exec(read("/proc/meminfo"))?.[1] ?? 0) / 1024;
}

/** The kernel reports process CPU time in hundredths of a second (proc_pid_stat(5)). */
const tickMs = 10;

/**
 * Returns the CPU milliseconds used so far. Includes exited threads, because garbage collector threads are
 * short-lived.
 */
export function cpuMsOf(pids: readonly number[]): number {
  let total = 0;
  for (const pid of pids) {
    // The process name is in parentheses and may contain any character. The state, field 3, follows it.
    const fields = read(`/proc/${pid}/stat`).split(") ").at(-1)?.split(" ") ?? [];
    total += (Number(fields[11] ?? 0) + Number(fields[12] ?? 0)) * tickMs;
  }
  return total;
}

/** Measures the processes for `seconds`, and returns their CPU usage as a percentage of one core. */
export async function cpuShare(pids: readonly number[], seconds: number): Promise<number> {
  const before = cpuMsOf(pids);
  await Bun.sleep(seconds * 1_000);
  return (cpuMsOf(pids) - before) / (seconds * 10);
}

export async function run(
  command: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  const child = Bun.spawn([...command], {
    env: { ...process.env, ...env },
    stdin: "ignore",
    stdout: "pipe",
    stderr: "pipe",
  });
  const [out, stderr, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  if (code !== 0) throw new Error(`${command.join(" ")}: exit code ${code}\n${out}${stderr}`);
  return out;
}

export async function until(what: string, timeoutMs: number, holds: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (!(await holds())) {
    if (performance.now() > deadline)
      throw new Error(`timed out after ${timeoutMs} ms waiting until ${what}`);
    await Bun.sleep(2);
  }
}

export function volumeOf(volume: string | undefined): readonly string[] {
  return volume === undefined ? [] : ["-v", volume];
}

/** Containers are not included, because conmon detaches from the agent. */
export function withDescendants(roots: readonly number[]): readonly number[] {
  const children = Map.groupBy(allPids(), parentOf);
  const found = new Set(roots);
  for (const pid of found) for (const child of children.get(pid) ?? []) found.add(child);
  return [...found];
}
