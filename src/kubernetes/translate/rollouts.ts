/** Translates the restart policy and the update strategy of a workload that is not a job. */
import type {
  DaemonSetSpec,
  DeploymentSpec,
  RollingUpdateDeployment,
  StatefulSetSpec,
} from "kubernetes-types/apps/v1";
import { durationMsMax } from "../../manifest/values/fields.ts";
import type { DraftMap } from "./draft.ts";
import { atMost, choose, type Field } from "./field.ts";
import type { Workload } from "./workload.ts";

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
  if (pod.get("activeDeadlineSeconds").isSet && workload.kind !== "Pod")
    pod.get("activeDeadlineSeconds").harmful("is allowed only in a Pod, Job or CronJob: remove it");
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
    ...strategy.fields,
  };
  return { ...strategy, fields: { restart, update: spec.with(update) } };
}

/** Returns a rollout whose fields are the members of `update`. */
function strategyOf({ kind, name, spec }: Workload): Rollout {
  const replicas = spec.get("replicas").value ?? 1;
  if (kind === "Deployment") {
    const strategy = spec.as<DeploymentSpec>().get("strategy");
    const isPaused = spec.as<DeploymentSpec>().get("paused").value === true;
    const recreates = choose(strategy.get("type"), { RollingUpdate: false, Recreate: true });
    if (recreates.value !== true)
      return { ...rollingUpdateOf(strategy.get("rollingUpdate"), replicas), isPaused };
    if (replicas > 1)
      recreates.note("Recreate replaces one replica at a time, so both versions run during an update");
    return { fields: oneAtATime, isPaused };
  }
  if (kind !== "StatefulSet" && kind !== "DaemonSet")
    return { fields: kind === "Pod" ? { order: "stop-first" } : {} };

  const set = spec.as<StatefulSetSpec>();
  const onDelete = choose(set.get("updateStrategy").get("type"), { RollingUpdate: false, OnDelete: true });
  const pause = [onDelete, set.get("updateStrategy").get("rollingUpdate").get("partition")].find(
    ({ value }) => value,
  );
  pause?.note(`an update starts paused: muster rollout resume ${name} replaces all replicas`);
  const isPaused = pause !== undefined;
  if (kind === "DaemonSet" && !isPaused)
    return rollingUpdateOf(spec.as<DaemonSetSpec>().get("updateStrategy").get("rollingUpdate"), 1);
  const isOrdered = choose(set.get("podManagementPolicy"), { OrderedReady: true, Parallel: false });
  if (isOrdered.value === true && replicas > 1)
    isOrdered.note("OrderedReady is not followed: all replicas start at once");
  return { fields: oneAtATime, isPaused };
}

function rollingUpdateOf(update: Field<RollingUpdateDeployment>, replicas: number): Rollout {
  const [surge, unavailable] = [update.get("maxSurge"), update.get("maxUnavailable")];
  const isZero = ({ value }: Field): boolean => value === 0 || value === "0%";
  const parallel = (isZero(surge) ? unavailable : surge).map((step) => {
    // Muster's default is also a quarter, and follows the current replica count.
    if (step === "25%") return undefined;
    const percent = /^(\d+)%$/.exec(String(step))?.[1];
    return percent === undefined
      ? step
      : Math.max(1, Math.floor((replicas * Math.min(100, Number(percent))) / 100));
  });
  return {
    fields: { parallel, order: isZero(surge) ? "stop-first" : undefined },
    needsSurge: isZero(unavailable),
  };
}
