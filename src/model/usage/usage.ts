/** Resource usage of nodes and containers, as counters and gauges. Rates are computed from two readings. */
import type { NodeId } from "../ids.ts";
import type { AwakeReason, SleepStatus } from "../deployment/sleep.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { Traffic } from "../ingress/traffic.ts";
import type { Page } from "../fleet/listing.ts";

export interface MachineUsage {
  /** Non-idle CPU time of all cores since boot. */
  readonly cpuMicros: number;
  readonly cpuCount: number;
  /** Memory that is not available for new workloads. */
  readonly memoryBytes: number;
  readonly memoryTotalBytes: number;
}

/** The period in which the kernel enforces a CPU limit. */
export const cpuPeriodMicros = 100_000;

/** A container's usage counters since its last start, and its current gauges. */
export interface ContainerCounters {
  /** CPU time. */
  readonly cpuMicros: number;
  /** Time spent waiting for a CPU, if known. Without PSI, the value falls when a thread exits. */
  readonly cpuWaitMicros?: number;
  /** The periods of `cpuPeriodMicros` in which the container reached its CPU limit. Absent without a limit. */
  readonly throttledPeriods?: number;
  /** Excludes page cache that the kernel can reclaim immediately. */
  readonly memoryBytes: number;
  /** The kernel has no memory controller. `memoryBytes` is then 0, because the field is required. */
  readonly isMemoryUnknown?: true;
  /** 0 if there is no limit. */
  readonly memoryLimitBytes: number;
  readonly pids: number;
  /** Disk I/O. */
  readonly readBytes: number;
  readonly writtenBytes: number;
  /** Network traffic since the network was created, excluding loopback. 0 on the host's network. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
}

/** Returns the total memory use of the containers, or undefined if that of any container is unknown. */
export function knownMemoryBytes(
  ...containers: readonly Pick<ContainerCounters, "memoryBytes" | "isMemoryUnknown">[]
): number | undefined {
  if (containers.some(({ isMemoryUnknown }) => isMemoryUnknown)) return undefined;
  return containers.reduce((sum, { memoryBytes }) => sum + memoryBytes, 0);
}

export interface ContainerUsageView extends ContainerCounters {
  readonly namespace: string;
  readonly name: string;
  readonly replica: number;
  readonly container: string;
  /** Identifies one run of the container. The counters restart when the id changes. */
  readonly id: string;
  /** Set while the replica is asleep or waking. A container that is stopped for sleep has only zero counters. */
  readonly sleep?: OpenEnum<SleepStatus>;
  /** The reasons why a replica that may sleep is awake. Each of its containers has the same list. */
  readonly awake?: readonly AwakeReason[];
}

export interface NodeUsageView {
  readonly node: NodeId;
  readonly nodeName: string;
  /** The node's monotonic clock. Only the difference between two readings is meaningful. */
  readonly atMs: number;
  readonly machine: MachineUsage;
  readonly containers: readonly ContainerUsageView[];
  /** The requests, on all ingress machines, of the deployments that this node leads. Absent if there are none. */
  readonly traffic?: readonly (Traffic & { readonly namespace: string; readonly name: string })[];
}

/** Returns the usage without the containers and requests of the namespaces that the caller may not see. */
export function usageIn(usage: UsageView, sees: (namespace: string) => boolean): UsageView {
  const nodes = usage.nodes.map(({ containers, traffic = [], ...node }) => {
    const seen = traffic.filter(({ namespace }) => sees(namespace));
    const own = containers.filter(({ namespace }) => sees(namespace));
    return { ...node, containers: own, ...(seen.length > 0 && { traffic: seen }) };
  });
  return { ...usage, nodes };
}

export interface UsageView extends Page {
  readonly nodes: readonly NodeUsageView[];
  /** Names of the nodes that did not respond. */
  readonly unreachable: readonly string[];
}
