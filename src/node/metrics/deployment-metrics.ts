/**
 * Metrics about the state of deployments. A deployment's leader exports them. While there is no leader, every
 * member of the cohort does.
 */
import type { CohortState } from "../../core/cohort/state.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../model/ids.ts";
import { hasFailed } from "../../model/jobs/job-problems.ts";
import type { Run } from "../../model/jobs/job.ts";
import type { LeaderFacts } from "../../core/cohort/machine.ts";
import type { Traffic } from "../../model/ingress/traffic.ts";
import type { MetricFamily } from "../../model/usage/metric.ts";
import { withProblems, type DiagnosedDeployment } from "../../model/problems/diagnosis.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { deploymentView, type FleetView } from "../cohorts/views/deployment-views.ts";
import { isAsleepOrWaking } from "../../model/deployment/sleep.ts";
import { activeCopies, availableCopies, criticalNodes } from "../../model/problems/copies-diagnosis.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import { shownName } from "../../format/volume-names.ts";
import { causeKey, healthInputOf, rateDeployments } from "../../model/problems/health.ts";
import { servicesNeededBy } from "../../model/availability/machine-loss.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

interface Cohort {
  readonly state: CohortState | undefined;
  readonly isLeader: boolean;
  readonly leader: NodeId | undefined;
  readonly leaderFacts: LeaderFacts;
}

export function deploymentMetrics(
  cohorts: readonly Cohort[],
  fleet: FleetView,
  nowMs: number,
): readonly MetricFamily[] {
  const all = cohorts.flatMap(({ state, isLeader, leader, leaderFacts }) => {
    if (state?.status !== "active" || (!isLeader && leader !== undefined)) return [];
    const freshness = {
      source: isLeader ? "steward" : "member",
      node: leader ?? "",
      index: state.index,
    } as const;
    const view = withProblems(deploymentView(state, fleet, leader, freshness, leaderFacts), { nowMs });
    return { ...view, runs: state.job?.runs ?? [] };
  });
  // The two `last_..._timestamp` metrics can be computed from the run history, because the history always
  // keeps the last successful run and the last failed run.
  const lastRunTimestamp = (name: string, help: string, fits: (run: Run) => boolean): MetricFamily => ({
    type: "gauge",
    name,
    help,
    samples: all
      .filter(({ spec }) => workloadOf(spec).kind === "job")
      .map((one) => ({
        labels: labelsOf(one),
        value: Math.max(0, ...one.runs.filter(fits).map(({ endedMs = 0 }) => endedMs)) / 1_000,
      })),
  });
  const gauge = gaugeOver(all);
  return [
    ...replicaCounts(all.filter((one) => !isHolder(one))),
    gauge(
      "muster_deployment_tolerated_losses",
      "Number of further voters that a deployment can lose before it loses quorum.",
      ({ tolerates = 0 }) => tolerates,
    ),
    gauge(
      "muster_deployment_well",
      "1 if a deployment is healthy or only has work in progress, else 0.",
      ({ troubles: problems }) => Number(problems.every(({ needs }) => needs === "time")),
    ),
    severityMetric(all, fleet),
    ...copiesMetrics(all),
    ...trafficMetrics(all),
    lastRunTimestamp(
      "muster_job_last_success_timestamp_seconds",
      "Time when a job's last successful run finished; 0 if there is none.",
      ({ result }) => result === "ok",
    ),
    lastRunTimestamp(
      "muster_job_last_failure_timestamp_seconds",
      "Time when a job's last failed or lost run ended; 0 if there is none.",
      hasFailed,
    ),
    {
      type: "gauge",
      name: "muster_deployment_troubles",
      help: "Problems of a deployment, by kind and by what is needed to resolve them.",
      samples: all.flatMap((one) =>
        [...Map.groupBy(one.troubles, ({ kind, needs }) => `${kind} ${needs}`).values()].flatMap(
          ([first, ...alike]) =>
            first === undefined
              ? []
              : {
                  labels: { ...labelsOf(one), kind: first.kind, needs: first.needs },
                  value: 1 + alike.length,
                },
        ),
      ),
    },
    {
      type: "gauge",
      name: "muster_deployment_dependency",
      help: "1 for each deployment that a running service needs.",
      samples: all
        .filter(({ spec, running }) => running > 0 && workloadOf(spec).kind === "service")
        .flatMap(({ spec }) =>
          servicesNeededBy(spec).map((dependency) => ({
            labels: { ...labelsOf(spec), dependency },
            value: 1,
          })),
        ),
    },
    {
      type: "gauge",
      name: "muster_deployment_reported_problem",
      help: "1 for each problem that the program of a deployment reports, by its id.",
      samples: all.flatMap((one) =>
        one.troubles
          .filter((problem) => problem.kind === "reported")
          .map(({ id }) => ({ labels: { ...labelsOf(one), id }, value: 1 })),
      ),
    },
  ];
}

/** Rates each deployment without its dependencies, so that the result does not depend on which node leads them. */
function severityMetric(views: readonly DiagnosedDeployment[], fleet: FleetView): MetricFamily {
  return {
    type: "gauge",
    name: "muster_deployment_health",
    help: "1 for each deployment, with its severity and the cause of its problems.",
    samples: views.flatMap((view) => {
      const ids = [...(view.voters ?? []), ...view.replicas.map(({ node }) => node)];
      const rated = rateDeployments(
        [healthInputOf(view)],
        ids.flatMap((id) => fleet.member(id) ?? []),
        () => false,
      );
      return [...rated.values()].map(({ health }) => {
        const more = omitUndefined({ application: view.spec.application, cause: causeKey(health.cause) });
        return { labels: { ...labelsOf(view), health: health.severity, ...more }, value: 1 };
      });
    }),
  };
}

function gaugeOver(views: readonly DiagnosedDeployment[]) {
  return (name: string, help: string, value: (one: DiagnosedDeployment) => number): MetricFamily => ({
    type: "gauge",
    name,
    help,
    samples: views.map((one) => ({ labels: labelsOf(one), value: value(one) })),
  });
}

function replicaCounts(views: readonly DiagnosedDeployment[]): readonly MetricFamily[] {
  const gauge = gaugeOver(views);
  return [
    gauge(
      "muster_deployment_desired_replicas",
      "Desired number of replicas of a deployment.",
      ({ desired }) => desired,
    ),
    gauge(
      "muster_deployment_running_replicas",
      "Replicas that are running and ready.",
      ({ running }) => running,
    ),
    gauge(
      "muster_deployment_sleeping_replicas",
      "Replicas that are asleep or waking. These replicas also count as running.",
      ({ replicas }) => replicas.filter(isAsleepOrWaking).length,
    ),
  ];
}

function trafficMetrics(views: readonly DiagnosedDeployment[]): readonly MetricFamily[] {
  const gauge = (name: string, what: string, field: keyof Traffic, unit = 1): MetricFamily =>
    gaugeOver(views.filter(({ traffic }) => traffic?.[field] !== undefined))(
      name,
      `${what}, on all ingress machines over the last minute.`,
      ({ traffic }) => (traffic?.[field] ?? 0) / unit,
    );
  return [
    gauge("muster_deployment_requests_per_second", "Requests", "requestsPerSecond"),
    gauge("muster_deployment_errors_per_second", "Server errors", "errorsPerSecond"),
    gauge("muster_deployment_latency_median_seconds", "Median latency", "medianMs", 1_000),
    gauge("muster_deployment_latency_p95_seconds", "95th percentile of the latency", "p95Ms", 1_000),
  ];
}

function copiesMetrics(views: readonly DiagnosedDeployment[]): readonly MetricFamily[] {
  const slots = views.flatMap((view) =>
    activeCopies(view).map((slot) => ({ slot, labels: { ...labelsOf(view), replica: `${slot.replica}` } })),
  );
  return [
    {
      type: "gauge",
      name: "muster_volume_current_copies",
      help: "Current copies of a replica's replicated volumes on nodes that are up.",
      samples: slots.map(({ slot, labels }) => ({ labels, value: availableCopies(slot).length })),
    },
    {
      type: "gauge",
      name: "muster_volume_copy_current",
      help: "1 if the copy on a node has every acknowledged write, else 0.",
      samples: slots.flatMap(({ slot, labels }) =>
        slot.copies.map(({ nodeName, state }) => ({
          labels: { ...labels, member: nodeName },
          value: Number(state === "current"),
        })),
      ),
    },
    {
      type: "gauge",
      name: "muster_volume_last_verification_timestamp_seconds",
      help: "Time when the last comparison of a replica's copies ended, with any result; 0 if there is none.",
      samples: slots.map(({ slot, labels }) => ({
        labels,
        value: (slot.verification?.endedMs ?? 0) / 1_000,
      })),
    },
    {
      type: "gauge",
      name: "muster_deployment_stops_without",
      help: "1 for each node whose loss alone would stop a replica that has replicated volumes.",
      samples: views.flatMap((view) =>
        criticalNodes(view).map((member) => ({ labels: { ...labelsOf(view), member }, value: 1 })),
      ),
    },
  ];
}

/**
 * Returns the metric `muster_deployment_declared`. Directory nodes export it even when the deployment's
 * cohort is unresponsive, so that alerts can distinguish an outage from a deletion.
 */
export function declaredDeployments(records: readonly CohortRecord[]): MetricFamily {
  return {
    type: "gauge",
    name: "muster_deployment_declared",
    help: "1 for each deployment whose cohort record this node stores.",
    samples: records.filter(({ deleted }) => !deleted).map((one) => ({ labels: labelsOf(one), value: 1 })),
  };
}

function labelsOf({
  namespace,
  name,
}: Pick<CohortRecord, "namespace" | "name">): Readonly<Record<string, string>> {
  return { namespace, deployment: shownName(name) };
}
