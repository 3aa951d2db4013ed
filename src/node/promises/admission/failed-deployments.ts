/**
 * The deployments that this node recently failed to run. The node refuses their replicas for a while, so that
 * the leader tries other nodes.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import type { RunFailure } from "../../../core/placement/promise-table.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { needsOf } from "../../../model/deployment/template.ts";
import type { DeploymentId } from "../../../model/ids.ts";

const backoffMs = 60_000;

export class FailedDeployments {
  readonly #failures = new Map<DeploymentId, RunFailure & { readonly until: number }>();

  add(deployment: DeploymentId, template: ReplicaTemplate, reason: Cause, now: number): void {
    this.#failures.set(deployment, { until: now + backoffMs, reason, images: needsOf(template).images });
  }

  /** Returns the reason for each deployment whose backoff has not expired. */
  reasons(now: number): ReadonlyMap<DeploymentId, RunFailure> {
    for (const [deployment, { until }] of this.#failures) if (until <= now) this.#failures.delete(deployment);
    return new Map(this.#failures);
  }
}
