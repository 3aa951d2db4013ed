/** Translates the restart policy and the update strategy of a workload that is not a job. */
import type { DeploymentSpec, RollingUpdateDeployment, StatefulSetSpec } from "kubernetes-types/apps/v1";
import type { Pod } from "kubernetes-types/core/v1";
import { durationMsMax } from "../../manifest/values/fields.ts";
import type { Draft, DraftMap } from "./draft.ts";
import { atMost, choose, type Field } from "./field.ts";
import type { Workload } from "./workload.ts";
import { replicasIn } from "../../model/deployment/disruption.ts";
import { replicasMax } from "../../model/deployment/spec.ts";

export interface Rollout {
  readonly fields: DraftMap;
  readonly isPaused?: boolean;
  /** Whether the strategy allows no replica to be unavailable. */
  readonly needsSurge?: boolean;
}

const secondsMax = durationMsMax / 1000;
const oneAtATime = { order: "stop-first", parallel: 1 };

export function rolloutOf(workload: Workload): Rollout {
  const { pod } = workload;
  const spec = workload.spec.as<DeploymentSpec>();
  const restart = choose(pod.get("restartPolicy"), {
    Always: "always",
    OnFailure: "on-failure",
    Never: "never",
  });
  const strategy = strategyOf(workload);
  const update = {
    onFailure: "wait",
    watch: atMost(spec.get("minReadySeconds"), secondsMax).map((seconds) => seconds || undefined),
    readyWithin: atMost(spec.get("progressDeadlineSeconds"), secondsMax),
    watchTraffic: workload.root.as<Pod>().get("metadata").get("annotations").get("muster/watch-traffic"),
    ...strategy.fields,
  };
  return { ...strategy, fields: { restart, ordinals: ordinalsOf(workload), update: spec.with(update) } };
}

function ordinalsOf({ kind, spec }: Workload): Draft {
  if (kind !== "StatefulSet") return undefined;
  return choose(spec.as<StatefulSetSpec>().get("podManagementPolicy"), {
    OrderedReady: "ordered",
    Parallel: "stable",
  });
}

/** Returns a rollout whose fields are the members of `update`. */
function strategyOf(workload: Workload): Rollout {
  const { kind, spec, kept } = workload;
  if (kind === "Pod") return { fields: { order: "stop-first" } };
  if (kind === "Deployment") {
    const strategy = spec.as<DeploymentSpec>().get("strategy");
    const isPaused = spec.as<DeploymentSpec>().get("paused").value === true;
    if (choose(strategy.get("type"), { RollingUpdate: false, Recreate: true }).value !== true)
      return { ...rollingUpdateOf(workload, strategy.get("rollingUpdate")), isPaused };
    return { fields: { ...oneAtATime, strategy: "recreate" }, isPaused };
  }
  // A ReplicaSet's new template applies only to new pods.
  if (kind !== "StatefulSet" && kind !== "DaemonSet") return { fields: { strategy: "manual" } };

  const strategy = spec.as<StatefulSetSpec>().get("updateStrategy");
  const update = strategy.get("rollingUpdate");
  if (choose(strategy.get("type"), { RollingUpdate: false, OnDelete: true }).value === true)
    return { fields: { ...oneAtATime, strategy: "manual" } };
  if (kind === "DaemonSet") return rollingUpdateOf(workload, update.as());
  const partition = update.get("partition").map((value) => Math.min(value, replicasMax) || undefined);
  // Such an update was stored as paused. Continuing it would restart pods because of an upgrade of Muster.
  if (kept?.isUnversioned && partition.isSet) return { fields: oneAtATime, isPaused: true };
  return {
    fields: {
      order: "stop-first",
      partition,
      maxUnavailable:
        shareOf(update.get("maxUnavailable")).map((share) => (Number(share) < 0 ? 1 : share)).value ?? 1,
    },
  };
}

/** Returns a count, or a percentage of at most 100. */
export function shareOf(field: Field<number | string>): Field<number | string> {
  return field.map((value) =>
    typeof value === "number" ? value : `${Math.min(100, Number.parseInt(value, 10))}%`,
  );
}

function rollingUpdateOf({ kind, spec }: Workload, update: Field<RollingUpdateDeployment>): Rollout {
  const replicas = spec.get("replicas").value ?? 1;
  const [surge, unavailable] = [shareOf(update.get("maxSurge")), shareOf(update.get("maxUnavailable"))];
  const isZero = ({ value }: Field): boolean => value === 0 || value === "0%";
  if (kind === "DaemonSet" && !isZero(surge))
    surge.warning("is not enforced: a node's old pod stops before its new pod starts, one node at a time");
  // If all pods may be unavailable, Kubernetes stops them at once, and a new pod may need what an old one holds.
  const stopsFirst = isZero(surge) || replicasIn(unavailable.value ?? 0, replicas) >= Math.max(1, replicas);
  if (stopsFirst) return { fields: { order: "stop-first", maxUnavailable: unavailable } };
  // Muster's default is also a quarter, and follows the current replica count.
  const parallel = surge.map((step) =>
    step === "25%" ? undefined : Math.max(1, Math.ceil(replicasIn(step, replicas))),
  );
  return {
    fields: { parallel, maxUnavailable: unavailable },
    needsSurge: isZero(unavailable),
  };
}
