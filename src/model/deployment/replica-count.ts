/** The number of replicas that a deployment should have. */
import type { DeploymentView } from "../views.ts";
import type { DeploymentSpec } from "./spec.ts";

/** Returns whether a user has stopped the deployment. The autoscaler never sets the count to 0. */
export function isStopped({ replicas }: Pick<DeploymentSpec, "replicas">): boolean {
  return replicas === 0;
}

/**
 * Returns the desired replica count, which is 0 once the deployment is stopped or its deletion has begun. An
 * enabled job counts as 1, whatever the size of its runs.
 */
export function desiredReplicas({ status, spec }: Pick<DeploymentView, "status" | "spec">): number {
  return status === "active" ? spec.replicas : 0;
}
