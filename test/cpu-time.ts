/** CPU time for tests that guard against quadratic cost. Unlike real time, it does not grow while other processes run. */

/** Returns the CPU milliseconds that this thread has used, without the JIT compiler's and the garbage collector's threads. */
export function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

/** Returns the CPU milliseconds of `work`. The garbage of earlier tests is collected first, so that it does not count. */
export function cpuMsOf(work: () => void): number {
  Bun.gc(true);
  const before = threadCpuMs();
  work();
  return threadCpuMs() - before;
}
