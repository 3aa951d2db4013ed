/** Decides when a resource warning begins and ends. docs/reference/warnings.md lists the thresholds. */
import { isClockWarning, warningKey, type ResourceWarning } from "./warnings.ts";

/** A measurement is below the threshold that ends a warning, above the one that begins it, or between them. */
export const levels = { low: 0, between: 1, high: 2 } as const;

export interface Measurement {
  readonly warning: ResourceWarning;
  /** The level is a value of `levels`. An unknown level is undefined, and leaves the warning as it is. */
  readonly level: number | undefined;
}

export interface WarningState {
  readonly active: readonly ResourceWarning[];
  /** By `warningKey`: the samples in favor of beginning or ending the warning, minus the samples against. */
  readonly counts: ReadonlyMap<string, number>;
}

/** Applies one sample; samples are 10 seconds apart. A warning without a measurement counts as low. */
export function nextWarnings(before: WarningState, measurements: readonly Measurement[]): WarningState {
  const missing = before.active.map((warning): Measurement => ({ warning, level: levels.low }));
  const all = new Map([...missing, ...measurements].map((one) => [warningKey(one.warning), one]));
  const active: ResourceWarning[] = [];
  const counts = new Map<string, number>();
  for (const [key, { warning, level }] of all) {
    const wasActive = before.active.some((one) => warningKey(one) === key);
    const step = level === undefined ? 0 : level === (wasActive ? levels.low : levels.high) ? 1 : -1;
    const count = (before.counts.get(key) ?? 0) + step;
    const isChanged = count >= samplesNeeded(warning, wasActive);
    if (wasActive !== isChanged) active.push(warning);
    if (count > 0 && !isChanged) counts.set(key, count);
  }
  return { active, counts };
}

function samplesNeeded(warning: ResourceWarning, isActive: boolean): number {
  const { kind } = warning;
  if (isClockWarning(warning) || kind === "discarded-change") return 1;
  // After an agent's restart, the copies may not have been read by the first sample.
  if (kind === "diverged-copy") return isActive ? 2 : 1;
  if (kind === "space" || kind === "inodes") return 6;
  return isActive ? 30 : 18;
}

function levelOf(share: number, low: number, high: number): number {
  return share >= high ? levels.high : share >= low ? levels.between : levels.low;
}

export interface FilesystemUsage {
  /** Equal for two directories of one filesystem. */
  readonly id: string;
  /** As in df(1), blocks that are reserved for root count as neither used nor free. */
  readonly usedBytes: number;
  readonly freeBytes: number;
  /** 0 if the filesystem has no limit. */
  readonly inodes: number;
  readonly freeInodes: number;
}

/** A larger filesystem counts as this size, because a tenth of it is still ample. */
const sizeBytesMax = 500 * 1024 ** 3;

export function measureFilesystem(
  about: Omit<ResourceWarning, "kind">,
  usage: FilesystemUsage | undefined,
): readonly Measurement[] {
  const level = (free: number, total: number): number => levelOf(total > 0 ? 1 - free / total : 0, 0.85, 0.9);
  const space = usage && level(usage.freeBytes, Math.min(usage.usedBytes + usage.freeBytes, sizeBytesMax));
  return [
    { warning: { kind: "space", ...about }, level: space },
    { warning: { kind: "inodes", ...about }, level: usage && level(usage.freeInodes, usage.inodes) },
  ];
}

export function measureThrottling(container: string, percent: number | undefined): Measurement {
  const level = percent === undefined ? undefined : levelOf(percent, 10, 25);
  return { warning: { kind: "throttled", subject: container }, level };
}

/** A machine's load since the previous sample. Each field is a share, from 0 to 1. */
export interface MachineLoad {
  /** Includes the time that a hypervisor has stolen. */
  readonly cpuBusy: number;
  readonly cpuWait: number;
  readonly memoryUsed: number;
  readonly memoryWait: number;
  /** The time in which the busiest block device had requests. */
  readonly diskBusy: number;
  readonly ioWait: number;
}

/**
 * Waiting counts only while the resource is busy. The kernel also reports waiting for a container at its own
 * limit, and for an idle user of io_uring.
 */
export function measureMachine(load: MachineLoad | undefined): readonly Measurement[] {
  const cpu = load && Math.min(levelOf(load.cpuWait, 0.25, 0.5), levelOf(load.cpuBusy, 0.8, 0.9));
  const io = load && Math.min(levelOf(load.ioWait, 0.15, 0.3), levelOf(load.diskBusy, 0.6, 0.8));
  const memory =
    load &&
    Math.max(
      levelOf(load.memoryUsed, 0.9, 0.95),
      Math.min(levelOf(load.memoryWait, 0.1, 0.2), levelOf(load.memoryUsed, 0.7, 0.75)),
    );
  return Object.entries({ cpu, memory, io }).map(([kind, level]) => ({ warning: { kind }, level }));
}
