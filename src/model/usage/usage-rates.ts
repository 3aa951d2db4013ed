/** Computes usage rates from two readings of the counters. Performs no I/O. */
import type { DeploymentName } from "../ids.ts";
import type { Traffic } from "../ingress/traffic.ts";
import { omitUndefined } from "../omit-undefined.ts";
import {
  cpuPeriodMicros,
  type ContainerCounters,
  type ContainerUsageView,
  type NodeUsageView,
  type UsageView,
} from "./usage.ts";

type DelayCounter = "cpuWaitMicros" | "throttledPeriods";

/** Shares of the elapsed time. A field is absent if a reading lacks its counter. */
export interface CpuDelays {
  readonly cpuWaitPercent?: number;
  readonly throttledPercent?: number;
}

export interface ContainerRate
  extends
    Omit<ContainerCounters, "cpuMicros" | DelayCounter>,
    CpuDelays,
    Pick<ContainerUsageView, "sleep" | "awake"> {
  readonly namespace: string;
  readonly name: string;
  readonly replica: number;
  readonly container: string;
  readonly node: string;
  /** Thousandths of a core. */
  readonly cpuMillis: number;
}

export interface NodeRate {
  readonly node: string;
  readonly cpuMillis: number;
  readonly cpuCount: number;
  readonly memoryBytes: number;
  readonly memoryTotalBytes: number;
  readonly containers: number;
}

export interface Rates {
  readonly nodes: readonly NodeRate[];
  readonly containers: readonly ContainerRate[];
  readonly traffic: ReadonlyMap<DeploymentName, Traffic>;
  readonly unreachable: readonly string[];
}

export function ratesBetween(before: UsageView, after: UsageView): Rates {
  const earlier = new Map(before.nodes.map((node) => [node.node, node]));
  const pairs = after.nodes.map((node) => ({ node, first: earlier.get(node.node) }));
  const traffic = after.nodes.flatMap((node) => node.traffic ?? []);
  return {
    traffic: new Map(traffic.map(({ namespace, name, ...figures }) => [`${namespace}/${name}`, figures])),
    nodes: pairs.map(({ node, first }) => nodeRate(node, first)),
    containers: pairs.flatMap(({ node, first }) => {
      const known = new Map(first?.containers.map((one) => [one.id, one]));
      return node.containers.map((one) => containerRate(one, known.get(one.id), node, first));
    }),
    unreachable: after.unreachable,
  };
}

function nodeRate(node: NodeUsageView, first: NodeUsageView | undefined): NodeRate {
  const { machine } = node;
  return {
    node: node.nodeName,
    cpuMillis: cpuMillis(machine.cpuMicros, first?.machine.cpuMicros, durationMs(node, first)),
    cpuCount: machine.cpuCount,
    memoryBytes: machine.memoryBytes,
    memoryTotalBytes: machine.memoryTotalBytes,
    containers: node.containers.filter(({ sleep }) => sleep === undefined).length,
  };
}

function containerRate(
  one: ContainerUsageView,
  known: ContainerUsageView | undefined,
  node: NodeUsageView,
  first: NodeUsageView | undefined,
): ContainerRate {
  const { id: _id, cpuMicros, cpuWaitMicros: _wait, throttledPeriods: _throttled, ...rest } = one;
  // A container that started between the two readings counts from zero.
  const since = known?.cpuMicros ?? (first === undefined ? undefined : 0);
  const ms = durationMs(node, first);
  return {
    ...rest,
    node: node.nodeName,
    cpuMillis: cpuMillis(cpuMicros, since, ms),
    ...cpuDelaysBetween(known, one, ms),
  };
}

/**
 * Throttled periods are compared with the elapsed time, and not with `nr_periods`. The kernel counts no period
 * while a container is idle, so one short burst would look like constant throttling.
 */
export function cpuDelaysBetween(
  before: ContainerCounters | undefined,
  after: ContainerCounters | undefined,
  ms: number,
): CpuDelays {
  const percent = (counter: DelayCounter, unitMicros: number): number | undefined => {
    const [from, to] = [before?.[counter], after?.[counter]];
    if (from === undefined || to === undefined || to < from || ms <= 0) return undefined;
    return Math.min(100, Math.round(((to - from) * unitMicros) / (ms * 10)));
  };
  return omitUndefined({
    cpuWaitPercent: percent("cpuWaitMicros", 1),
    throttledPercent: percent("throttledPeriods", cpuPeriodMicros),
  });
}

function durationMs(node: NodeUsageView, first: NodeUsageView | undefined): number {
  return first === undefined ? 0 : node.atMs - first.atMs;
}

/** Returns 0 while there is only one reading. */
function cpuMillis(after: number, before: number | undefined, ms: number): number {
  if (before === undefined || ms <= 0) return 0;
  return Math.max(0, Math.round((after - before) / ms));
}

/** Sums each replica's containers, and sorts by CPU usage in descending order. */
export function byReplica(containers: readonly ContainerRate[]): readonly ContainerRate[] {
  const groups = Map.groupBy(containers, (one) => `${one.namespace}/${one.name}/${one.replica}/${one.node}`);
  const sums = [...groups.values()].flatMap((group) => {
    const [first] = group;
    if (first === undefined) return [];
    return [
      group.slice(1).reduce(
        (sum, one) => ({
          ...sum,
          cpuMillis: sum.cpuMillis + one.cpuMillis,
          ...omitUndefined({
            isMemoryUnknown: sum.isMemoryUnknown ?? one.isMemoryUnknown,
            cpuWaitPercent: larger(sum.cpuWaitPercent, one.cpuWaitPercent),
            throttledPercent: larger(sum.throttledPercent, one.throttledPercent),
          }),
          memoryBytes: sum.memoryBytes + one.memoryBytes,
          memoryLimitBytes:
            sum.memoryLimitBytes === 0 || one.memoryLimitBytes === 0
              ? 0
              : sum.memoryLimitBytes + one.memoryLimitBytes,
          pids: sum.pids + one.pids,
          readBytes: sum.readBytes + one.readBytes,
          writtenBytes: sum.writtenBytes + one.writtenBytes,
          // The containers share one network namespace, so each container's counter already covers the whole
          // replica's traffic.
          receivedBytes: Math.max(sum.receivedBytes, one.receivedBytes),
          sentBytes: Math.max(sum.sentBytes, one.sentBytes),
        }),
        first,
      ),
    ];
  });
  return sums.toSorted((a, b) => b.cpuMillis - a.cpuMillis || (keyOf(a) < keyOf(b) ? -1 : 1));
}

function larger(one: number | undefined, other: number | undefined): number | undefined {
  return one === undefined ? other : Math.max(one, other ?? 0);
}

function keyOf(one: ContainerRate): string {
  return `${one.namespace}/${one.name}/${String(one.replica).padStart(9, "0")}`;
}
