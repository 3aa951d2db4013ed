/** The rule for how long a new replica must run before it shows that its version works. */
import type { DeploymentSpec } from "./spec.ts";
import { isHolderTemplate } from "./template.ts";

export const trialMsDefault = 5_000;

/** Returns whether every container has a probe whose success shows that the container works. */
export function isFullyProbed({ template }: DeploymentSpec): boolean {
  return template.containers.every(({ probes }) => (probes.readiness ?? probes.startup) !== undefined);
}

/**
 * Returns for how long a new replica must be ready. Passed probes need no trial, unless the replica has crashed
 * after passing them. The holder of a shared volume runs no program.
 */
export function trialMsOf(spec: DeploymentSpec, trialMs = trialMsDefault, hasCrashed = false): number {
  if (isHolderTemplate(spec.template)) return 0;
  return Math.max(spec.update?.watchMs ?? 0, isFullyProbed(spec) && !hasCrashed ? 0 : trialMs);
}
