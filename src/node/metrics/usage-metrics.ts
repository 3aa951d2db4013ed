/**
 * Metrics for the resource usage of this machine and its containers, and for container restarts and limit
 * hits.
 */
import { endpointIdOf } from "../../core/supervisor/containers/container-ids.ts";
import type { PromiseEntryView } from "../../core/supervisor/protocol.ts";
import { single, type MetricFamily, type MetricLabels } from "../../model/usage/metric.ts";
import type { ContainerReport } from "../../model/cohort/promise.ts";
import {
  knownMemoryBytes,
  type ContainerCounters,
  type ContainerUsageView,
  type MachineUsage,
} from "../../model/usage/usage.ts";
import { isHolderTemplate } from "../../model/deployment/template.ts";
import type { ResourceWarning } from "../../model/usage/warnings.ts";

const microsPerSecond = 1e6;

export function machineMetrics(machine: MachineUsage): readonly MetricFamily[] {
  return [
    single(
      "counter",
      "muster_machine_cpu_seconds_total",
      "Non-idle CPU time of all cores since the machine booted.",
      machine.cpuMicros / microsPerSecond,
    ),
    single("gauge", "muster_machine_cpu_cores", "Number of CPU cores of the machine.", machine.cpuCount),
    single(
      "gauge",
      "muster_machine_memory_used_bytes",
      "Memory of the machine that is not available for new work.",
      machine.memoryBytes,
    ),
    single("gauge", "muster_machine_memory_bytes", "Total memory of the machine.", machine.memoryTotalBytes),
  ];
}

export function warningMetric(warnings: readonly ResourceWarning[]): MetricFamily {
  return {
    type: "gauge",
    name: "muster_machine_warning",
    help: "1 for each nearly full disk and each saturated resource of the machine, a wrong clock, a diverged copy, and packet loss.",
    samples: warnings.map(({ kind, subject = "" }) => ({
      // Users of all namespaces can read this metric.
      labels: { kind, subject: kind === "discarded-change" ? "" : subject },
      value: 1,
    })),
  };
}

interface Container {
  readonly labels: MetricLabels;
  readonly report: ContainerReport;
  /** Undefined while the container is not running. */
  readonly usage: ContainerCounters | undefined;
  /**
   * The containers of a replica share one network namespace, so only one container reports the network
   * counters.
   */
  readonly network: ContainerCounters | undefined;
}

export function containerMetrics(
  entries: readonly Pick<PromiseEntryView, "terms" | "report">[],
  usages: readonly ContainerUsageView[],
): readonly MetricFamily[] {
  const all = containersOf(entries, usages);
  const family = (
    name: string,
    help: string,
    valueOf: (container: Container) => number | undefined,
  ): MetricFamily => ({
    type: name.endsWith("_total") ? "counter" : "gauge",
    name,
    help,
    samples: all.flatMap((container) => {
      const value = valueOf(container);
      return value === undefined ? [] : { labels: container.labels, value };
    }),
  });
  return [
    family(
      "muster_container_cpu_seconds_total",
      "CPU time of a container since it started.",
      ({ usage }) => usage && usage.cpuMicros / microsPerSecond,
    ),
    family(
      "muster_container_cpu_throttled_periods_total",
      "Periods of 100 ms in which a container reached its CPU limit; absent if there is no limit.",
      ({ usage }) => usage?.throttledPeriods,
    ),
    family(
      "muster_container_memory_bytes",
      "Memory used by a container, excluding page cache that the kernel can reclaim immediately.",
      ({ usage }) => usage && knownMemoryBytes(usage),
    ),
    family(
      "muster_container_memory_limit_bytes",
      "Memory limit of a container; absent if there is no limit.",
      ({ usage }) => usage?.memoryLimitBytes || undefined,
    ),
    family(
      "muster_container_network_receive_bytes_total",
      "Bytes received by a replica, reported under its first running container.",
      ({ network }) => network?.receivedBytes,
    ),
    family(
      "muster_container_network_transmit_bytes_total",
      "Bytes sent by a replica, reported under its first running container.",
      ({ network }) => network?.sentBytes,
    ),
    family(
      "muster_container_restarts_total",
      "Restarts of a container on this node.",
      ({ report }) => report.restarts,
    ),
    family(
      "muster_container_memory_kills_total",
      "Processes of a container killed by the OOM killer since the container started.",
      ({ report, usage }) =>
        report.phase === "running" && !usage?.isMemoryUnknown ? (report.limitHits?.oomKills ?? 0) : undefined,
    ),
    family(
      "muster_container_refused_forks_total",
      "Process and thread creations denied by the pids limit since the container started.",
      ({ report }) => (report.phase === "running" ? (report.limitHits?.refusedForks ?? 0) : undefined),
    ),
  ];
}

function containersOf(
  entries: readonly Pick<PromiseEntryView, "terms" | "report">[],
  usages: readonly ContainerUsageView[],
): readonly Container[] {
  const usagesOf = Map.groupBy(usages, slotOf);
  const present = entries.filter(
    ({ terms, report }) => report.containers.length > 0 && !isHolderTemplate(terms.template),
  );
  // During an update, a replica and its replacement may run side by side, and their samples would have the
  // same labels. Only the replica that comes first in the promise table is reported, until it stops.
  return [...Map.groupBy(present, ({ terms }) => slotOf(terms))].flatMap(([slot, [entry]]) => {
    if (entry === undefined) return [];
    const { namespace, name, replica, template } = entry.terms;
    const idStart = `${endpointIdOf(entry.terms)}-`;
    const running = (usagesOf.get(slot) ?? []).filter(({ id }) => id.startsWith(idStart));
    const containers = entry.report.containers.map((report) => ({
      labels: { namespace, deployment: name, replica: `${replica}`, container: report.name },
      report,
      usage: running.find(({ container }) => container === report.name),
    }));
    const first = template.networkMode === undefined ? containers.find(({ usage }) => usage) : undefined;
    return containers.map((one) => ({ ...one, network: one === first ? one.usage : undefined }));
  });
}

function slotOf({
  namespace,
  name,
  replica,
}: Pick<ContainerUsageView, "namespace" | "name" | "replica">): string {
  return `${namespace}/${name}/${replica}`;
}
