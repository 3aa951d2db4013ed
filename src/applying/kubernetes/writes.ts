/** The checks and conditions that the writes of Kubernetes workloads add to those of other deployments. */
import type { MusterClient } from "../../client/muster-client.ts";
import { checkDeployment, reconcile, steerBeforeWrite } from "../../kubernetes/objects/reconcile.ts";
import { hasCode } from "../../kubernetes/objects/snapshot.ts";
import { InvalidObject } from "../../kubernetes/objects/stored-object.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Resolved } from "../resolved.ts";
import { messagesOf } from "./messages.ts";

/**
 * Has the agent check the workloads before any document is stored. Returns a replacement for `client.declare`
 * that pauses or resumes updates, and fails if the deployment has changed since it was read.
 */
export async function conditionalDeclare(
  client: MusterClient,
  { workloads }: Resolved,
  specs: readonly DeploymentSpec[],
): Promise<MusterClient["declare"]> {
  const sealed = new Map<string, DeploymentSpec | undefined>();
  for (const change of specs.flatMap((spec) => workloads.get(deploymentName(spec)) ?? [])) {
    const checked = await checkDeployment(client, change).catch((error: unknown) => {
      // An earlier write of this apply may resolve these, and the real write reports them otherwise.
      if (hasCode(error, "conflict", "over-quota", "no-quorum")) return change.spec;
      throw error;
    });
    sealed.set(deploymentName(change.spec), checked);
  }
  return async (spec, options) => {
    const name = deploymentName(spec);
    const [change, checked] = [workloads.get(name), sealed.get(name)];
    // A handover or a host move writes a deployment several times. The condition holds only for the first.
    if (change === undefined || !sealed.delete(name)) return client.declare(spec, options);
    if (checked !== undefined) await steerBeforeWrite(client, change, checked);
    const condition = change.before === undefined ? { createOnly: true } : { basis: change.before };
    return client.declare(spec, { ...options, ...condition });
  };
}

export async function reconcileEach(
  client: MusterClient,
  namespaces: readonly string[],
): Promise<readonly unknown[]> {
  const errors: unknown[] = [];
  for (const namespace of new Set(namespaces))
    await reconcile(client, namespace).catch((error: unknown) => {
      errors.push(error instanceof InvalidObject ? storedObjectError(error) : error);
    });
  return errors;
}

function storedObjectError({ diagnostics }: InvalidObject): ProblemError {
  return new ProblemError({
    code: "conflict",
    message: `the changes are stored, but a deployment cannot follow them: ${messagesOf(diagnostics, [])[0]?.message}`,
    next: "correct or delete that object",
  });
}
