/** The status of claims, autoscalers and disruption budgets. */
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { mapAt, valueAt } from "../../../../kubernetes/schema/json.ts";
import { matchesLabels, requirementsOf } from "../selectors.ts";
import { isMap } from "../../../../model/is-map.ts";
import { shareOf } from "./controllers.ts";
import { deploymentObjectsOf, type DeploymentState } from "./deployment-objects.ts";
import { condition } from "./metadata.ts";
import { activeReplicas } from "./workload.ts";
import { bindingOf, heldNameOf, volumeOf } from "../../../../kubernetes/claims/binding.ts";
import { mountsClaim } from "../../../../kubernetes/claims/stored-claims.ts";
import { isEmpty } from "../../../../kubernetes/translate/field.ts";

/** Omits the computed claims that stand for the volume of a stored one. */
export function servedClaims(
  stored: readonly KubernetesObject[],
  computed: readonly KubernetesObject[],
  deployments: readonly DeploymentState[],
): readonly KubernetesObject[] {
  const names = new Set(
    stored.flatMap((one) => [one.metadata.name, heldNameOf(volumeOf(one.metadata.name, bindingOf(one)))]),
  );
  return [...stored, ...computed.filter(({ metadata }) => !names.has(metadata.name))].map((claim) =>
    servedClaim(claim, deployments),
  );
}

/** Returns a claim with its status, and with the fields that follow from its binding. */
function servedClaim(claim: KubernetesObject, deployments: readonly DeploymentState[]): KubernetesObject {
  const { hostVolumes: [host] = [], deletedAt, member } = bindingOf(claim);
  const { volumeName, selector, accessModes, resources } = mapAt(claim, "spec");
  const isPending =
    (host ?? member) === undefined &&
    !isEmpty({ volumeName, selector }) &&
    !deployments.some(({ view }) => mountsClaim(view.spec, claim));
  return {
    ...claim,
    metadata: { ...claim.metadata, ...(deletedAt !== undefined && { deletionTimestamp: deletedAt }) },
    spec: { ...mapAt(claim, "spec"), ...(host && { volumeName: host.name }) },
    status: isPending
      ? { phase: "Pending" }
      : { phase: "Bound", accessModes, capacity: valueAt(resources, "requests") },
  };
}

export function autoscalerStatus(
  autoscaler: KubernetesObject,
  deployments: readonly DeploymentState[],
): object {
  const name = valueAt(autoscaler, "spec", "scaleTargetRef", "name");
  const view = deployments.find((one) => one.view.name === name)?.view;
  const { loadPercent, isOverloaded = false } = view?.scale ?? {};
  const current = { averageUtilization: loadPercent };
  return {
    observedGeneration: autoscaler.metadata.generation,
    currentReplicas: view && activeReplicas(view).length,
    desiredReplicas: view?.desired ?? 0,
    currentMetrics:
      loadPercent === undefined ? [] : [{ type: "Resource", resource: { name: "cpu", current } }],
    conditions: [
      condition("AbleToScale", view !== undefined, undefined, {
        reason: view ? "ReadyForNewScale" : "FailedGetScale",
      }),
      condition("ScalingActive", view?.scale !== undefined, undefined, {
        reason: view?.scale ? "ValidMetricFound" : "ScalingDisabled",
      }),
      condition("ScalingLimited", isOverloaded, undefined, {
        reason: isOverloaded ? "TooManyReplicas" : "DesiredWithinRange",
      }),
    ],
  };
}

export function budgetStatus(budget: KubernetesObject, deployments: readonly DeploymentState[]): object {
  const { selector, minAvailable, maxUnavailable } = mapAt(budget, "spec");
  const requirements = isMap(selector) ? requirementsOf(selector) : undefined;
  const workloads = deployments
    .map((state) => deploymentObjectsOf(state).workload)
    .filter(({ view }) => view.spec.job === undefined)
    .filter(({ current }) => requirements && matchesLabels(requirements, current.template.metadata?.labels));
  const expectedPods = workloads.reduce((sum, { desired }) => sum + desired, 0);
  const currentHealthy = workloads.reduce((sum, { view }) => sum + view.running, 0);
  const share = Math.ceil(shareOf(maxUnavailable ?? minAvailable, expectedPods));
  const desiredHealthy = maxUnavailable === undefined ? share : Math.max(0, expectedPods - share);
  const disruptionsAllowed = Math.max(0, currentHealthy - desiredHealthy);
  return {
    observedGeneration: budget.metadata.generation,
    expectedPods,
    currentHealthy,
    desiredHealthy,
    disruptionsAllowed,
    conditions: [
      condition(
        "DisruptionAllowed",
        disruptionsAllowed > 0,
        Date.parse(budget.metadata.creationTimestamp ?? "") || 0,
        {
          message: "",
          reason: disruptionsAllowed > 0 ? "SufficientPods" : "InsufficientPods",
        },
      ),
    ],
  };
}
