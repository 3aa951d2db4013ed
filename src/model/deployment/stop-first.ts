/** Updates that interrupt a service, because its only replica stops before the new one starts. */
import type { DeploymentSpec, ReplicaTemplate } from "./spec.ts";
import { canStartFirst } from "./template.ts";

export const stopsFirstWarning =
  "the update stops the only replica first, so the service is down until the new replica is ready";

/** Returns whether an update from the template `old` to `spec` interrupts the service, even when the machines have capacity for two replicas. */
export function updateStopsFirst(old: ReplicaTemplate, spec: DeploymentSpec): boolean {
  const { replicas, job, template, guarantee, update } = spec;
  if (replicas !== 1 || job !== undefined || template.restart === "never") return false;
  return guarantee !== undefined || ![old, template].every((one) => canStartFirst(one, update?.order));
}
