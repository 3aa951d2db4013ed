/** Brings a namespace's deployments in line with its stored objects. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { KubernetesObject } from "../object.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { hasCode, ProblemError } from "../../model/problems/problem.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import { planChanges } from "./changes.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { objectInDeployment, specOf } from "./records.ts";
import { readChangeContext, readNamespace, type ChangeContext, type NamespaceSnapshot } from "./snapshot.ts";
import { InvalidObject } from "./stored-object.ts";
import { addBeforeRemoving, admittingIngress } from "./selector-switch.ts";
import { addMissingAliases } from "./service-names.ts";
import { firstUpdatedSlot } from "../../model/deployment/update-policy.ts";
import { ClaimDeletion } from "../claims/deletion.ts";
import { DataMoves, waitingReasons } from "../claims/data-moves.ts";
import { writeHolders } from "../claims/holders.ts";
import { reserveVolumes } from "../claims/persistent-volumes.ts";
import { recordRetention } from "../claims/retention.ts";
import { objectsOf } from "../claims/stored-claims.ts";
import { storeTemplateClaims } from "../claims/template-claims.ts";
import { withoutEmptyReach } from "../../model/network/destinations.ts";
import { exposureChanges, withExposure } from "../../model/network/exposure.ts";

const passesMax = 10;
const ingressReloadMs = 3_000;

/**
 * Repeats until a pass finds nothing to write. Of several concurrent writers, the last one therefore checks
 * the final state. A workload that fails does not block the others; the first failure is thrown at the end.
 * Returns the reasons why deleted claims without a user still exist, and why workloads wait for data.
 */
export async function reconcile(
  client: MusterClient,
  namespace: string,
  clusterObjects: readonly KubernetesObject[] = [],
  {
    waitsForPods,
    ...writer
  }: Pick<ChangeContext, "isReleasePending" | "createdWorkloads"> & { readonly waitsForPods?: boolean } = {},
): Promise<readonly string[]> {
  const context = { ...(await readChangeContext(client, clusterObjects)), ...writer };
  const tried = new Set<string>();
  let snapshot: NamespaceSnapshot | undefined;
  for (let pass = 0; pass < passesMax; pass++) {
    snapshot = await readNamespace(client, namespace, { skipsHelmReleases: true, previous: snapshot });
    if (snapshot.objects.length === 0) return [];
    const failures: unknown[] = [];
    let isSettled = true;
    const onError = (error: unknown): void => {
      if (isConcurrentWrite(error)) isSettled = false;
      else failures.push(error);
    };
    await storeTemplateClaims(client, snapshot, context).catch(onError);
    await recordRetention(client, snapshot, context).catch(onError);
    if (context.isOperator) await reserveVolumes(client, snapshot, objectsOf(snapshot)).catch(onError);
    const planned = planChanges(snapshot, { put: [], remove: [] }, context);
    const { deployments, diagnostics } = planned;
    const errors = diagnostics.filter(({ severity }) => severity === "error");
    if (errors.length > 0) failures.push(new InvalidObject(errors));
    for (const name of snapshot.unknown)
      failures.push(new ProblemError(unknownProblem({ namespace, name }, "it may lack recent changes")));
    await writeHolders(client, snapshot, planned).catch(onError);
    if (pass === 0) await addMissingAliases(client, snapshot, context);
    const rebased = await addBeforeRemoving(client, deployments);
    const changes = rebased.map((change) => admittingIngress(change, deployments));
    for (const change of changes) {
      try {
        if (await writeDeployment(client, change)) isSettled = false;
      } catch (error) {
        onError(error);
      }
    }
    if (!isSettled && changes.some((change, index) => change !== rebased[index]))
      await Bun.sleep(ingressReloadMs);
    if (!isSettled) continue;
    const moves = new DataMoves(client, snapshot);
    // The next pass starts the workloads, or shows them the reason for a failure.
    if ((await moves.run(deployments, tried).catch((error: unknown) => void onError(error))) || !isSettled)
      continue;
    const reasons = [
      ...(await new ClaimDeletion(client, snapshot, context).finish(waitsForPods)),
      ...waitingReasons(deployments),
    ];
    if (failures.length > 0) throw failures[0];
    return reasons;
  }
  const message = `other writers keep changing the namespace ${namespace}`;
  throw new ProblemError({ code: "changed", message, next: "apply again when they have finished" });
}

function isSameSpec(spec: DeploymentSpec, before: DeploymentSpec | undefined): boolean {
  if (before === undefined) return false;
  const followsNodes = isEverywhere(spec.place) && spec.replicas > 0 && before.replicas > 0;
  const wanted = withExposure(followsNodes ? { ...spec, replicas: before.replicas } : spec, before);
  const compared = (one: DeploymentSpec): DeploymentSpec => ({ ...withoutEmptyReach(one), exposure: {} });
  return Bun.deepEquals(compared(wanted), compared(before)) && exposureChanges(before, wanted).length === 0;
}

export function isConcurrentWrite(error: unknown): boolean {
  return hasCode(error, "changed", "already-exists", "not-found");
}

/** Has the agent check a change. Returns the spec in its stored form, or undefined if it changes nothing. */
export async function checkDeployment(
  client: MusterClient,
  { spec, before }: DeploymentChange,
): Promise<DeploymentSpec | undefined> {
  if (isSameSpec(spec, before?.spec)) return undefined;
  const sealed = await client.sealed(spec);
  return isSameSpec(sealed, before?.spec) ? undefined : sealed;
}

/** Declares a spec unless the deployment has changed since it was read. Returns whether the spec was new. */
export async function writeDeployment(client: MusterClient, change: DeploymentChange): Promise<boolean> {
  const { spec, before } = change;
  const sealed = await checkDeployment(client, change);
  if (sealed === undefined) return false;
  await steerBeforeWrite(client, change, sealed);
  const options = before === undefined ? { createOnly: true } : { createOnly: false, basis: before };
  return (await client.declare(spec, options)).changed;
}

/** Pauses or resumes updates. This precedes the write, so that a writer that dies in between leaves work to redo. */
export async function steerBeforeWrite(
  client: MusterClient,
  { before, isPaused, resumes }: DeploymentChange,
  sealed: DeploymentSpec,
): Promise<void> {
  // A policy that keeps versions ends the pause with its own write. An earlier resume would replace replicas.
  if (resumes && firstUpdatedSlot(sealed.update) === 0) await client.steer(sealed, { kind: "resume" });
  if (!isPaused || before === undefined) return;
  const isUpdate = !Bun.deepEquals(
    { ...withoutEmptyReach(sealed).template, document: "" },
    { ...withoutEmptyReach(before.spec).template, document: "" },
  );
  const object = objectInDeployment(sealed)?.object;
  if (isUpdate || (object !== undefined && specOf(object)["paused"] === true))
    await client.steer(sealed, { kind: "pause" });
}
