/** An undo restores objects, whose selectors and routes may meet other workloads than they did before. */
import type { MusterClient } from "../../client/muster-client.ts";
import { planChanges, type ObjectChanges } from "../../kubernetes/objects/changes.ts";
import { isOperatorOnly } from "../../kubernetes/objects/operator-workloads.ts";
import { objectInDeployment, objectInDocument, objectKeyOf } from "../../kubernetes/objects/records.ts";
import { readChangeContext, readNamespace } from "../../kubernetes/objects/snapshot.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { additionsOf } from "../../model/permissions/additions.ts";
import { formerHostsOf, openedPlaces } from "../../model/ingress/restrictions.ts";
import type { ChangedObject } from "../releases/stored.ts";

function changesOf(namespace: string, steps: readonly ChangedObject[]): ObjectChanges {
  const all = steps.map(({ name, before }) => ({ namespace, name, content: before?.content }));
  return {
    put: all.flatMap(({ content, ...key }) => (content && objectInDocument({ ...key, content })) || []),
    remove: all.flatMap((one) => (one.content === undefined ? (objectKeyOf(one) ?? []) : [])),
  };
}

/** Returns the specs that gain a name or a host in the reconciliation after the undo. */
export async function specsGainingNames(
  client: MusterClient,
  namespace: string,
  specs: readonly DeploymentSpec[],
  steps: readonly ChangedObject[],
): Promise<readonly DeploymentSpec[]> {
  const { put, remove } = changesOf(namespace, steps);
  const workloads = specs.flatMap((spec) => objectInDeployment(spec) ?? []);
  const snapshot = await readNamespace(client, namespace, { skipsHelmReleases: true });
  const context = await readChangeContext(client, []);
  const { deployments } = planChanges(snapshot, { put: [...put, ...workloads], remove }, context);
  return deployments.flatMap((change) => {
    const { aliases, changedAliases, hosts } = additionsOf(change.spec, change.before?.spec);
    return !isOperatorOnly(change) && aliases.length + changedAliases.length + hosts.length > 0
      ? change.spec
      : [];
  });
}

/** Returns objects that must stay as they are, so that the undo of all other `steps` removes no restriction. */
export async function openingObjects(
  client: MusterClient,
  namespace: string,
  steps: readonly ChangedObject[],
): Promise<readonly ChangedObject[]> {
  const snapshot = await readNamespace(client, namespace, { skipsHelmReleases: true });
  const context = await readChangeContext(client, []);
  const before = [...snapshot.deployments.values()].map(({ spec }) => spec);
  const opens = (some: readonly ChangedObject[]): boolean => {
    const { deployments } = planChanges(snapshot, changesOf(namespace, some), context);
    const after = deployments.map(({ spec }) => spec);
    return after.some((spec) => openedPlaces(formerHostsOf(spec, before, after), spec).length > 0);
  };
  if (!opens(steps)) return [];
  const undone: ChangedObject[] = [];
  for (const step of steps) if (!opens([...undone, step])) undone.push(step);
  return steps.filter((step) => !undone.includes(step));
}
