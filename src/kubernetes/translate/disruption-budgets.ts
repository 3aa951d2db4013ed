/** Translates PodDisruptionBudgets into the field `disruption` of the workloads that they select. */
import type { PodDisruptionBudget } from "kubernetes-types/policy/v1";
import { budgetPeersMax, requiredReplicas } from "../../model/deployment/disruption.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { heldVolumesOf } from "../../model/storage/guest.ts";
import { formatKey } from "../object.ts";
import type { Draft } from "./draft.ts";
import { choose, type Field } from "./field.ts";
import type { ObjectIndex } from "./object-index.ts";
import { shareOf } from "./rollouts.ts";
import { selectorOf } from "./selectors.ts";
import { perPodLabels, refuseWith, type Workload } from "./workload.ts";

/** A drain evicts no DaemonSet's pod, and lets a Job's pods finish. An absent selector matches nothing. */
export function selectedByBudget(
  budget: Field<PodDisruptionBudget>,
  index: ObjectIndex,
): readonly Workload[] {
  const selector = budget.get("spec").get("selector");
  if (!selector.isSet) return [];
  return index.select(selectorOf(selector)).filter(({ kind, isJob }) => !isJob && kind !== "DaemonSet");
}

export function translateBudgets(index: ObjectIndex): ReadonlyMap<Workload, Field<Draft>> {
  const drafts = new Map<Workload, Field<Draft>>();
  for (const budget of index.ofKind<PodDisruptionBudget>("PodDisruptionBudget")) {
    const spec = budget.get("spec");
    const [selector, selected] = [spec.get("selector"), selectedByBudget(budget, index)];
    const [minAvailable, maxUnavailable] = [
      shareOf(spec.get("minAvailable")),
      shareOf(spec.get("maxUnavailable")),
    ];
    const evictUnready = choose(spec.get("unhealthyPodEvictionPolicy"), {
      IfHealthyBudget: false,
      AlwaysAllow: true,
    });
    if (selectorOf(selector).some(({ key }) => perPodLabels.includes(key)))
      selector.harmful(
        "is not supported: a budget covers whole workloads; select the labels of a pod template",
      );
    if (!minAvailable.isSet && !maxUnavailable.isSet) continue;
    const isTooWide = selected.length > budgetPeersMax;
    if (isTooWide)
      selector.harmful(
        `selects more than ${budgetPeersMax} workloads, whose pods cannot be evicted: select fewer`,
      );
    for (const workload of selected) {
      const other = drafts.get(workload);
      // Kubernetes also refuses to evict a pod that has two budgets.
      if (other !== undefined)
        selector.warning(
          `${formatKey(other.object)} also selects ${formatKey(workload)}, whose pods therefore cannot be evicted: keep one of the two`,
        );
      const draft =
        other !== undefined || isTooWide
          ? { minAvailable: "100%" }
          : {
              minAvailable,
              maxUnavailable,
              evictUnready,
              with: selected.filter((one) => one !== workload).map(({ name }) => name),
            };
      drafts.set(workload, spec.with(draft));
    }
  }
  return drafts;
}

/** A drain stops all pods of a shared replicated claim together. A single pod could not stay available anyway. */
export function checkSharedClaim(workload: Workload, spec: DeploymentSpec, budget: Field | undefined): void {
  if (budget === undefined || heldVolumesOf(spec.template).length === 0) return;
  const message = `${formatKey(budget.object)} is not enforced for a drain, because the pods of ${formatKey(workload)} move together with their replicated claim`;
  if (spec.replicas > 1 && requiredReplicas(spec.disruption ?? {}, spec.replicas) > 0)
    refuseWith(workload, budget, `${message}: remove the budget, or use volumeClaimTemplates`);
  else budget.warning(message);
}
