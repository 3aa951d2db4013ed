/** Translates PodDisruptionBudgets into the field `disruption` of the workloads that they select. */
import type { PodDisruptionBudget } from "kubernetes-types/policy/v1";
import { budgetPeersMax } from "../../model/deployment/disruption.ts";
import { formatKey } from "../object.ts";
import type { Draft } from "./draft.ts";
import { choose, type Field } from "./field.ts";
import type { ObjectIndex } from "./object-index.ts";
import { shareOf } from "./rollouts.ts";
import { selectorOf } from "./selectors.ts";
import { perPodLabels, type Workload } from "./workload.ts";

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
  for (const budget of index.isFleetBehind ? [] : index.ofKind<PodDisruptionBudget>("PodDisruptionBudget")) {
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
