/** Computes the comparison's figures from the kernel's view of processes. */
export interface Service {
  readonly name: string;
  readonly replicas: number;
  /** The arguments of busybox, which differ for each service. */
  readonly args: readonly string[];
  /** An image in the registry, instead of the BusyBox image that every machine has. */
  readonly pulledImage?: string;
}

export interface Replica {
  readonly pid: number;
  readonly machine: number;
  /** The arguments of busybox, joined by spaces. */
  readonly args: string;
  /** The time of the exec, in seconds on the monotonic clock. */
  readonly startedAt: number;
}

export interface ProcessMemory {
  readonly program: string;
  readonly anonymousKiB: number;
  readonly fileKiB: number;
}

/** Returns the time since which every service has all its replicas, or infinity if a replica is missing. */
export function completeSince(services: readonly Service[], running: readonly Replica[]): number {
  const byArgs = Map.groupBy(running, ({ args }) => args);
  const times = services.map(({ args, replicas }) => {
    const starts = byArgs.get(args.join(" "))?.map(({ startedAt }) => startedAt);
    return starts?.toSorted((a, b) => a - b)[replicas - 1] ?? Infinity;
  });
  return Math.max(...times);
}

/** Sums the RSS of processes, but counts mapped files once for each program, because its processes share them. */
export function residentMiB(processes: readonly ProcessMemory[]): number {
  let total = processes.reduce((sum, { anonymousKiB }) => sum + anonymousKiB, 0);
  for (const same of Map.groupBy(processes, ({ program }) => program).values())
    total += Math.max(...same.map(({ fileKiB }) => fileKiB));
  return total / 1024;
}
