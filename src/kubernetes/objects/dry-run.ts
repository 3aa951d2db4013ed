/** Finds the deployment writes that the agent would refuse, before any object is stored. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { DeploymentSpec, PortSpec } from "../../model/deployment/spec.ts";
import { openedPlaces } from "../../model/ingress/restrictions.ts";
import type { HostPort } from "../../model/network/host-port.ts";
import { claimedPlaces, isCovered } from "../../model/network/port-claims.ts";
import { hasCode, ProblemError } from "../../model/problems/problem.ts";
import { planChanges } from "./changes.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { checkDeployment } from "./reconcile.ts";
import type { ChangeContext, NamespaceSnapshot } from "./snapshot.ts";
import { editorProblem, isOperatorOnly } from "./operator-workloads.ts";
import type { ObjectKey } from "../object.ts";
import { aliasBehind, allPortsOf } from "../../model/network/published-aliases.ts";
import { Leases } from "./leases.ts";
import { sharersOf } from "../../model/permissions/earlier-holders.ts";
import { refuseSharedAdditions } from "./service-names.ts";

export interface CheckedChange extends DeploymentChange {
  readonly refusal?: ProblemError;
  /** The new spec of an existing deployment, in its stored form. */
  readonly sealed?: DeploymentSpec | undefined;
}

interface Surroundings {
  readonly snapshot: NamespaceSnapshot;
  readonly context: ChangeContext;
  /** The deployments that the same command deletes or replaces. */
  readonly leaving?: readonly DeploymentSpec[];
}

/**
 * Returns the changes that need a write. Omits a refused workload whose spec does not depend on the changed
 * objects, such as an operator's workload beside an editor's.
 */
export async function dryRunChanges(
  client: MusterClient,
  changes: readonly DeploymentChange[],
  { snapshot, context, leaving = [] }: Surroundings,
): Promise<readonly CheckedChange[]> {
  const released = claimedPlaces([...leaving.flatMap(allPortsOf), ...changes.flatMap(releasedPorts)]);
  const written = changes.filter(({ isWritten }) => isWritten);
  const applied = [...leaving, ...written.flatMap(({ spec, before }) => [spec, before?.spec ?? spec])];
  const checked: CheckedChange[] = [];
  for (const change of changes) {
    try {
      const sealed = change.before && (await checkDeployment(client, change));
      if (change.before !== undefined && sealed === undefined) continue;
      if (context.isOperator) await refuseSharedAdditions(client, change, changes, snapshot);
      await client.dryRun(withoutPorts(change.spec, released), sharersOf(change.spec, applied));
      checked.push({ ...change, sealed });
    } catch (error) {
      if (!(error instanceof ProblemError)) throw error;
      // The write itself waits for a failover, and reports these errors if they last.
      checked.push(hasCode(error, "no-quorum", "no-steward") ? change : { ...change, refusal: error });
    }
  }
  const isDoubtful = ({ refusal, isWritten }: CheckedChange): boolean => refusal !== undefined && !isWritten;
  if (!checked.some(isDoubtful)) return checked;
  const { deployments } = planChanges(snapshot, { put: [], remove: [] }, context);
  const current = new Map(deployments.map(({ spec }) => [spec.name, spec]));
  return checked.filter((one) => !isDoubtful(one) || !Bun.deepEquals(one.spec, current.get(one.spec.name)));
}

function isOutside(port: PortSpec, places: readonly HostPort[]): boolean {
  return !claimedPlaces([port]).some((place) => isCovered(places, place));
}

function releasedPorts({ spec, before }: DeploymentChange): readonly PortSpec[] {
  const kept = claimedPlaces(allPortsOf(spec));
  return before === undefined ? [] : allPortsOf(before.spec).filter((port) => isOutside(port, kept));
}

function withoutPorts(spec: DeploymentSpec, places: readonly HostPort[]): DeploymentSpec {
  const containers = spec.template.containers.map((container) => ({
    ...container,
    ports: container.ports.filter((port) => isOutside(port, places)),
  }));
  const aliasMaps = spec.aliasMaps?.filter(
    (alias) => !places.some((place) => aliasBehind({ ...spec, aliasMaps: [alias] }, place)),
  );
  return { ...spec, ...(aliasMaps && { aliasMaps }), template: { ...spec.template, containers } };
}

/** Throws if the caller may not delete an object, or change a workload that depends on it, or open its host yet. */
export async function checkRemoval(
  client: MusterClient,
  remove: readonly ObjectKey[],
  surroundings: Surroundings,
): Promise<void> {
  const { snapshot, context } = surroundings;
  if (remove.length === 0) return;
  for (const key of context.isOperator ? [] : remove) {
    const problem = editorProblem(key, snapshot) ?? (await new Leases(client).editorProblem(key));
    if (problem !== undefined) throw new ProblemError(problem);
  }
  // An operator-only deployment keeps its spec when an editor deletes another workload.
  const { deployments } = planChanges(snapshot, { put: [], remove }, context);
  const opens = ({ before, spec }: DeploymentChange): boolean =>
    openedPlaces(before?.spec ?? spec, spec).length > 0;
  const checked = deployments.filter((change) =>
    context.isOperator ? opens(change) : !isOperatorOnly(change),
  );
  for (const change of await dryRunChanges(client, checked, surroundings))
    if (change.refusal && (hasCode(change.refusal, "forbidden") || opens(change))) throw change.refusal;
}
