/** Updates that interrupt a service, because its only replica stops before the new one starts. */
import type { DeploymentSpec, ReplicaTemplate } from "./spec.ts";
import { canStartFirst } from "./template.ts";
import { workloadOf } from "./workload.ts";
import { firstUpdatedSlot } from "./update-policy.ts";

export const stopsFirstWarning =
  "the update stops the only replica first, so the service is down until the new replica is ready";

/** Returns whether an update from the template `old` to `spec` interrupts the service, even when the machines have capacity for two replicas. */
export function updateStopsFirst(old: ReplicaTemplate, spec: DeploymentSpec): boolean {
  const { replicas, template, guarantee, update } = spec;
  if (replicas !== 1 || workloadOf(spec).kind === "job" || template.restart === "never") return false;
  if (firstUpdatedSlot(update) > 0) return false;
  return (
    (guarantee ?? spec.ordinals ?? update?.strategy) !== undefined ||
    ![old, template].every((one) => canStartFirst(one, update?.order))
  );
}

export function withoutOrder({
  update: { order: _order, ...update } = {},
  ...spec
}: DeploymentSpec): DeploymentSpec {
  return Object.keys(update).length === 0 ? spec : { ...spec, update };
}
