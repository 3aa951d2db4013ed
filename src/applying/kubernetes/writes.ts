/** The checks and conditions that the writes of Kubernetes workloads add to those of other deployments. */
import type { MusterClient } from "../../client/muster-client.ts";
import { checkDeployment, reconcile, steerBeforeWrite } from "../../kubernetes/objects/reconcile.ts";
import { InvalidObject } from "../../kubernetes/objects/stored-object.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { messagesOf } from "./messages.ts";
import type { Resolved } from "../declared.ts";
import { addBeforeRemoving } from "../../kubernetes/objects/selector-switch.ts";
import { deleteScaledClaims } from "../../kubernetes/claims/deletion.ts";

/**
 * Returns a replacement for `client.declare` that pauses or resumes updates, and fails if the deployment has
 * changed since it was read.
 */
export function conditionalDeclare(client: MusterClient, { workloads }: Resolved): MusterClient["declare"] {
  const unwritten = new Map(workloads);
  const prepare = async (): Promise<void> => {
    for (const changes of Map.groupBy(workloads.values(), ({ spec }) => spec.namespace).values())
      for (const change of await addBeforeRemoving(client, changes))
        unwritten.set(deploymentName(change.spec), change);
  };
  let prepared: Promise<void> | undefined;
  return async (spec, options) => {
    await (prepared ??= prepare());
    const change = unwritten.get(deploymentName(spec));
    // A handover or a host move writes a deployment several times. The condition holds only for the first.
    if (change === undefined) return client.declare(spec, options);
    unwritten.delete(deploymentName(spec));
    const sealed = change.isPaused || change.resumes ? await checkDeployment(client, change) : undefined;
    if (sealed !== undefined) await steerBeforeWrite(client, change, sealed);
    const condition = change.before === undefined ? { createOnly: true } : { basis: change.before };
    const response = await client.declare(spec, { ...options, ...condition });
    await deleteScaledClaims(client, change);
    return change === workloads.get(deploymentName(spec)) ? response : { ...response, changed: true };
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
