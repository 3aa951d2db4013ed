/** Metrics about an agent, its fleet and its cohorts. */
import { freeOf, type PromiseTableSummary } from "../../core/placement/promise-table.ts";
import { single, type MetricFamily, type MetricSample } from "../../model/usage/metric.ts";
import { instancePhases, type InstancePhase } from "../../model/cohort/promise.ts";
import type { NodeView, StatusView } from "../../model/views.ts";
import type { GroupStatus } from "../cohorts/raft/group-status.ts";
import { isDocument } from "../../model/storage/document.ts";
import { isUnreliable, type Outages } from "../../model/fleet/outages.ts";
import { mayBeRebooting } from "../../model/fleet/maintenance.ts";
import { shownName } from "../../format/volume-names.ts";

export interface AgentParts {
  readonly status: StatusView;
  /** The number of members that have left. */
  readonly left: number;
  readonly promiseTable: {
    readonly outages?: { readonly current: Outages | undefined };
    summary(): PromiseTableSummary;
    entries(): readonly { readonly report: { readonly phase: InstancePhase } }[];
  };
  readonly cohortMembers: { all(): readonly Cohort[] };
}

/** The parts of a cohort that metrics need. */
interface Cohort {
  readonly record: { readonly namespace: string; readonly name: string };
  readonly isLeader: boolean;
  status(): GroupStatus;
}

export function agentMetrics({
  status,
  left,
  promiseTable,
  cohortMembers,
}: AgentParts): readonly MetricFamily[] {
  const outages = promiseTable.outages?.current;
  return [
    {
      type: "gauge",
      name: "muster_build_info",
      help: "Always 1. The labels give the version, commit and node name.",
      samples: [{ labels: { version: status.version, commit: status.commit, node: status.name }, value: 1 }],
    },
    single("gauge", "muster_uptime_seconds", "Time since the agent started.", status.uptimeMs / 1000),
    {
      type: "gauge",
      name: "muster_members",
      help: "Members of the fleet that this node knows, by status.",
      samples: Object.entries({ ...status.members, left }).map(([name, value]) => ({
        labels: { status: name },
        value,
      })),
    },
    {
      type: "gauge",
      name: "muster_relays",
      help: "Relays to which this node is connected. Only an outbound-only node has a sample.",
      samples: status.relays === undefined ? [] : [{ labels: {}, value: status.relays.length }],
    },
    {
      type: "gauge",
      name: "muster_relay_info",
      help: "1 for each relay of this outbound-only node.",
      samples: [...new Set(status.relays)].map((relay) => ({ labels: { relay }, value: 1 })),
    },
    ...(status.view === undefined
      ? []
      : [single("gauge", "muster_view_members", "Members in this node's view.", status.view.members)]),
    promisesByPhase(promiseTable.entries().map(({ report }) => report.phase)),
    ...reservations(promiseTable.summary()),
    single(
      "gauge",
      "muster_outage_score",
      "Outages in which this node broke promises, halved every 6 hours.",
      outages?.score ?? 0,
    ),
    single(
      "gauge",
      "muster_unreliable",
      "1 while placement prefers other nodes because of this node's outages.",
      Number(isUnreliable(outages)),
    ),
    ...cohorts(cohortMembers.all()),
  ];
}

/**
 * Returns the metric `muster_member_dead`. Only dead nodes get a sample: if every node exported a sample for
 * every node, the number of samples would grow quadratically with the fleet.
 */
export function deadMembers(nodes: readonly Pick<NodeView, "name" | "status">[]): MetricFamily {
  return {
    type: "gauge",
    name: "muster_member_dead",
    help: "1 for each member that this node counts as dead.",
    samples: nodes
      .filter(({ status }) => status === "dead")
      .map(({ name }) => ({ labels: { member: name }, value: 1 })),
  };
}

export function rebootingMembers(nodes: readonly NodeView[], nowMs: number): MetricFamily {
  return {
    type: "gauge",
    name: "muster_member_rebooting",
    help: "1 for each dead member that shut down cleanly within the last 15 minutes.",
    samples: nodes
      .filter((node) => node.status === "dead" && mayBeRebooting(node, nowMs))
      .map(({ name }) => ({ labels: { member: name }, value: 1 })),
  };
}

function promisesByPhase(held: Iterable<InstancePhase>): MetricFamily {
  const counted = new Map(instancePhases.map((phase) => [phase, 0]));
  for (const phase of held) counted.set(phase, (counted.get(phase) ?? 0) + 1);
  return {
    type: "gauge",
    name: "muster_promises",
    help: "Promises on this node, by instance phase.",
    samples: [...counted].map(([phase, value]) => ({ labels: { phase }, value })),
  };
}

function reservations(promiseTable: PromiseTableSummary): readonly MetricFamily[] {
  const free = freeOf(promiseTable);
  const { cpuMillis, memoryBytes, diskBytes = 0 } = promiseTable.capacity;
  return [
    single("gauge", "muster_capacity_cpu_cores", "CPU capacity of this node.", cpuMillis / 1000),
    single(
      "gauge",
      "muster_reserved_cpu_cores",
      "CPU reserved by promises on this node.",
      (cpuMillis - free.cpuMillis) / 1000,
    ),
    single("gauge", "muster_capacity_memory_bytes", "Memory capacity of this node.", memoryBytes),
    single(
      "gauge",
      "muster_reserved_memory_bytes",
      "Memory reserved by promises on this node.",
      memoryBytes - free.memoryBytes,
    ),
    single(
      "gauge",
      "muster_capacity_disk_bytes",
      "Disk space that replicas may reserve on this node.",
      diskBytes,
    ),
    single(
      "gauge",
      "muster_reserved_disk_bytes",
      "Disk space reserved by promises on this node.",
      diskBytes - (free.diskBytes ?? 0),
    ),
  ];
}

function cohorts(all: readonly Cohort[]): readonly MetricFamily[] {
  const leaderCount = all.filter(({ isLeader }) => isLeader).length;
  const each = (value: (status: GroupStatus) => number): readonly MetricSample[] =>
    all
      .filter(({ record }) => !isDocument(record))
      .map((cohort) => ({
        labels: { namespace: cohort.record.namespace, deployment: shownName(cohort.record.name) },
        value: value(cohort.status()),
      }));
  return [
    {
      type: "gauge",
      name: "muster_cohorts",
      help: "Cohorts that this node is a member of, by its role.",
      samples: [
        { labels: { role: "steward" }, value: leaderCount },
        { labels: { role: "follower" }, value: all.length - leaderCount },
      ],
    },
    {
      type: "gauge",
      name: "muster_cohort_term",
      help: "Raft term of a cohort, as this member knows it.",
      samples: each(({ term }) => term),
    },
    {
      type: "gauge",
      name: "muster_cohort_commit_index",
      help: "Last log index of a cohort that this member knows to be committed.",
      samples: each(({ commitIndex }) => commitIndex),
    },
  ];
}
