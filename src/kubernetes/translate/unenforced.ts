/**
 * Refuses a workload together with an object whose restriction on it Muster cannot enforce. Both get the message,
 * so that the later of the two writes fails.
 */
import type { LimitRange } from "kubernetes-types/core/v1";
import type { NetworkPolicy, NetworkPolicyEgressRule } from "kubernetes-types/networking/v1";
import { formatKey } from "../object.ts";
import { isEmpty, type Field } from "./field.ts";
import { isAnyAddress, selectedByPolicy } from "./network/policies.ts";
import type { ObjectIndex } from "./object-index.ts";
import { allContainers, refuseWith } from "./workload.ts";

function allowsEverything({ to, ports }: NetworkPolicyEgressRule): boolean {
  return isEmpty(ports) && isAnyAddress(to);
}

/** Policies add up, so one that allows all outgoing connections lifts the limits of the others. */
export function checkEgress(index: ObjectIndex): void {
  const { open = [], limiting = [] } = Object.groupBy(
    index
      .ofKind<NetworkPolicy>("NetworkPolicy")
      .filter(({ value }) => value?.spec?.policyTypes?.includes("Egress")),
    (policy) => (policy.get("spec").get("egress").value?.some(allowsEverything) ? "open" : "limiting"),
  );
  const free = new Set(open.flatMap((policy) => selectedByPolicy(policy, index)));
  for (const policy of limiting) {
    const origin: Field = policy.get("spec").get("egress").or(policy.get("spec").get("policyTypes"));
    const selected = selectedByPolicy(policy, index);
    if (selected.length === 0)
      origin.warning("egress rules are not enforced, so a workload that they would limit is refused");
    for (const workload of selected.filter((one) => !free.has(one)))
      refuseWith(
        workload,
        origin,
        `${formatKey(policy.object)} limits the outgoing connections of ${formatKey(workload)}, but egress rules are not enforced: remove Egress from policyTypes, or first apply a policy with egress: [{}]`,
      );
  }
}

export function checkDefaultResources(index: ObjectIndex): void {
  const defaults = index
    .ofKind<LimitRange>("LimitRange")
    .flatMap((range) => range.get("spec").get("limits").items())
    .filter(({ value }) => value?.type === "Container");
  for (const resource of ["cpu", "memory"]) {
    const origin = defaults.find(({ value }) => value?.default?.[resource] ?? value?.max?.[resource]);
    if (origin === undefined) continue;
    for (const workload of index.workloads) {
      const lacking = allContainers(workload).find(
        ({ value }) => value?.resources?.limits?.[resource] === undefined,
      );
      if (lacking !== undefined)
        refuseWith(
          workload,
          origin,
          `the defaults of ${formatKey(origin.object)} are not applied: set resources.limits.${resource} in the container ${lacking.value?.name} of ${formatKey(workload)}, or remove the LimitRange`,
        );
    }
  }
}
