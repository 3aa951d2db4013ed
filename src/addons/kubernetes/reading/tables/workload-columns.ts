/** The columns of Pods and their controllers, after the name. */
import type { Deployment } from "kubernetes-types/apps/v1";
import type { CronJob, Job } from "kubernetes-types/batch/v1";
import type { ContainerStatus, Pod } from "kubernetes-types/core/v1";
import {
  age,
  count,
  eachOf,
  formatShortAge,
  pairsAt,
  selectorAt,
  since,
  text,
  wide,
  type Column,
} from "./column.ts";

function templateColumns(spec = "spec", selector = selectorAt(`${spec}.selector`)): readonly Column[] {
  const containers = `${spec}.template.spec.containers`;
  return wide(
    text("Containers", eachOf(containers, "name")),
    text("Images", eachOf(containers, "image")),
    text("Selector", selector),
  );
}

function podReadiness({ spec, status }: Pod): string {
  const sidecars = spec?.initContainers?.filter(({ restartPolicy }) => restartPolicy === "Always") ?? [];
  const names = [...sidecars, ...(spec?.containers ?? [])].map(({ name }) => name);
  return `${allContainers(status).filter(({ name, ready }) => ready && names.includes(name)).length}/${names.length}`;
}

function allContainers({
  initContainerStatuses = [],
  containerStatuses = [],
}: Pod["status"] = {}): readonly ContainerStatus[] {
  return [...initContainerStatuses, ...containerStatuses];
}

function podSummary({ metadata, status = {} }: Pod): string | undefined {
  const { phase, reason, conditions = [], initContainerStatuses = [], containerStatuses = [] } = status;
  if (metadata?.deletionTimestamp !== undefined) return "Terminating";
  if (reason !== undefined) return reason;
  if (phase === "Succeeded") return "Completed";
  const problemOf = (containers: readonly ContainerStatus[]) =>
    containers
      .map(({ state }) => (state?.waiting ?? state?.terminated)?.reason)
      .find((one) => one && one !== "Completed" && one !== "PodInitializing");
  if (!conditions.some((one) => one.type === "Initialized" && one.status === "False"))
    return problemOf(containerStatuses) ?? phase;
  const done = initContainerStatuses.filter(({ ready }) => ready).length;
  return `Init:${problemOf(initContainerStatuses) ?? `${done}/${initContainerStatuses.length}`}`;
}

function jobSummary({ status }: Job): string {
  return (
    status?.conditions?.findLast((one) => one.status === "True")?.type ??
    (status?.startTime ? "Running" : "Pending")
  );
}

function jobDuration({ status }: Job, nowMs: number): string | undefined {
  const end =
    status?.completionTime ?? status?.conditions?.find(({ type }) => type === "Failed")?.lastTransitionTime;
  return status?.startTime && formatShortAge((end ? Date.parse(end) : nowMs) - Date.parse(status.startTime));
}

const ready = text<Deployment>(
  "Ready",
  ({ spec, status }) => `${status?.readyReplicas ?? 0}/${spec?.replicas ?? 0}`,
);
const replicaCounts = [
  count("Desired", "spec.replicas"),
  count("Current", "status.replicas"),
  count("Ready", "status.readyReplicas"),
  age,
];

export const workloadColumns: Readonly<Record<string, readonly Column[]>> = {
  Pod: [
    text("Ready", podReadiness),
    text("Status", podSummary),
    text<Pod>("Restarts", ({ status }) =>
      allContainers(status).reduce((sum, one) => sum + one.restartCount, 0),
    ),
    age,
    ...wide(
      text("IP", "status.podIP"),
      text("Node", "spec.nodeName"),
      text("Nominated Node", "status.nominatedNodeName"),
      text("Readiness Gates", () => undefined),
    ),
  ],
  Deployment: [
    ready,
    count("Up-to-date", "status.updatedReplicas"),
    count("Available", "status.availableReplicas"),
    age,
    ...templateColumns(),
  ],
  StatefulSet: [ready, age, ...templateColumns().slice(0, 2)],
  ReplicaSet: [...replicaCounts, ...templateColumns()],
  ReplicationController: [...replicaCounts, ...templateColumns("spec", pairsAt("spec.selector"))],
  DaemonSet: [
    count("Desired", "status.desiredNumberScheduled"),
    count("Current", "status.currentNumberScheduled"),
    count("Ready", "status.numberReady"),
    count("Up-to-date", "status.updatedNumberScheduled"),
    count("Available", "status.numberAvailable"),
    text("Node Selector", pairsAt("spec.template.spec.nodeSelector")),
    age,
    ...templateColumns(),
  ],
  ControllerRevision: [
    text("Controller", ({ metadata }) =>
      metadata.ownerReferences?.map(({ kind, name }) => `${kind.toLowerCase()}.apps/${name}`),
    ),
    count("Revision", "revision"),
    age,
  ],
  Job: [
    text("Status", jobSummary),
    text<Job>(
      "Completions",
      ({ spec, status }) => `${status?.succeeded ?? 0}/${spec?.completions ?? spec?.parallelism ?? 1}`,
    ),
    text("Duration", jobDuration, ""),
    age,
    ...templateColumns(),
  ],
  CronJob: [
    text("Schedule", "spec.schedule"),
    text("Timezone", "spec.timeZone"),
    text<CronJob>("Suspend", ({ spec }) => (spec?.suspend ? "True" : "False")),
    count<CronJob>("Active", ({ status }) => status?.active?.length),
    since("Last Schedule", "status.lastScheduleTime", "<none>"),
    age,
    ...templateColumns("spec.jobTemplate.spec"),
  ],
};
