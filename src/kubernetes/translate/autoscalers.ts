/** Translates a workload's replica count and its HorizontalPodAutoscaler. */
import type { HorizontalPodAutoscaler } from "kubernetes-types/autoscaling/v2";
import { cpuPercentMax } from "../../model/deployment/autoscaling.ts";
import { formatKey } from "../object.ts";
import type { DraftMap } from "./draft.ts";
import { atMost, type Field } from "./field.ts";
import { MultiMap, type ObjectIndex } from "./object-index.ts";
import { quantityOf } from "./pod/downward-api.ts";
import { runningContainers, type Workload } from "./workload.ts";

export interface Autoscaler {
  readonly target: Field;
  readonly min: Field<number>;
  readonly max: Field<number>;
  readonly cpuPercent: Field<number> | undefined;
}

const scalableKinds = ["Deployment", "StatefulSet", "ReplicaSet", "ReplicationController"];

export function selectedByAutoscaler(
  autoscaler: Field<HorizontalPodAutoscaler>,
  index: ObjectIndex,
): readonly Workload[] {
  const target = autoscaler.get("spec").get("scaleTargetRef");
  return index
    .workloadsNamed(target.get("name").value)
    .filter(({ kind }) => kind === target.get("kind").value && scalableKinds.includes(kind));
}

export function translateAutoscalers(index: ObjectIndex): MultiMap<Workload, Autoscaler> {
  const autoscalers = new MultiMap<Workload, Autoscaler>();
  for (const autoscaler of index.ofKind<HorizontalPodAutoscaler>("HorizontalPodAutoscaler")) {
    const spec = autoscaler.get("spec");
    const [target, min, max] = [spec.get("scaleTargetRef"), spec.get("minReplicas"), spec.get("maxReplicas")];
    if ((min.value ?? 1) < 1) min.error("must be at least 1");
    const metrics = spec.get("metrics").items();
    const cpu = metrics.find(
      ({ value }) =>
        value?.resource?.name === "cpu" && value.resource.target?.averageUtilization !== undefined,
    );
    for (const metric of metrics.filter((one) => one !== cpu && min.value !== max.value))
      if (cpu === undefined)
        metric.harmful(
          "is not supported, so the workload would never scale: add a target for CPU utilization, or remove the autoscaler",
        );
      else metric.warning("is ignored: the workload scales only by CPU utilization");
    const cpuPercent =
      cpu && atMost(cpu.get("resource").get("target").get("averageUtilization"), cpuPercentMax);
    const [workload] = selectedByAutoscaler(autoscaler, index);
    if (workload === undefined) target.note("names no scalable workload yet");
    else autoscalers.add(workload, { target, min, max, cpuPercent });
  }
  return autoscalers;
}

/** Returns the fields `replicas` and `scale`, and the highest replica count that they allow. */
export function scalingOf(
  workload: Workload,
  [autoscaler, second]: readonly Autoscaler[],
): { readonly fields: DraftMap; readonly replicasMax: number } {
  const replicas = workload.spec.get("replicas");
  if (autoscaler === undefined) return { fields: { replicas }, replicasMax: replicas.value ?? 1 };
  const { target, min, max, cpuPercent } = autoscaler;
  second?.target.error(`${formatKey(target.object)} also scales ${formatKey(workload)}: keep one of the two`);
  const reservesCpu = runningContainers(workload).some((container) => {
    const resources = container.get("resources");
    return quantityOf(resources.get("requests").get("cpu").or(resources.get("limits").get("cpu"))).value;
  });
  if (!reservesCpu)
    cpuPercent?.note(
      `${formatKey(workload)} requests no CPU, so minReplicas replicas run: set resources.requests.cpu`,
    );
  // As in Kubernetes, an autoscaler does not start a workload that is scaled to 0.
  const stopped = replicas.value === 0 ? replicas : undefined;
  if (cpuPercent === undefined || !reservesCpu)
    return { fields: { replicas: stopped ?? min }, replicasMax: min.value ?? 1 };
  return {
    fields: {
      replicas: stopped,
      scale: target.with({ min, max, cpu: cpuPercent.map((percent) => `${percent}%`) }),
    },
    replicasMax: max.value ?? 1,
  };
}

/** The pods of jobs do not count. */
export function hasSeveralPods(selected: readonly Workload[], index: ObjectIndex): boolean {
  const scaled = index
    .ofKind("HorizontalPodAutoscaler")
    .flatMap((one) => selectedByAutoscaler(one.as(), index));
  const servers = selected.filter(({ isJob }) => !isJob);
  return (
    servers.length > 1 ||
    servers.some(
      (one) => one.kind === "DaemonSet" || scaled.includes(one) || (one.spec.value?.replicas ?? 1) > 1,
    )
  );
}
