/** Finds orphans: deployments of an application that its files do not declare any more. */
import { deploymentsIn } from "../../model/deployment/declaration.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { readConfirmed } from "../../client/queries/known-views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { declaredNamespaces, type Declared } from "../declared.ts";

/**
 * Returns the orphans of completely declared applications. Deployments created by other means have a
 * different `application`, or none, and are never included. Volumes come last, after their users.
 */
export async function findOrphans(
  client: MusterClient,
  { declarations, composed, kept = [], fullyDeclared = new Set() }: Declared,
  isToPrune: boolean,
): Promise<readonly DeploymentView[]> {
  const named = new Set(
    [...deploymentsIn(declarations), ...kept, ...(composed?.off ?? [])].map(deploymentName),
  );
  const namespaces = declaredNamespaces({ fullyDeclared });
  const read = async () => {
    const listed = await Promise.all(namespaces.map((namespace) => client.deployments(namespace)));
    return listed.flat().filter((one) => one.status === "active" && !named.has(deploymentName(one)));
  };
  const isOwn = (view: DeploymentView): boolean =>
    fullyDeclared.has(`${view.namespace}/${view.spec.application}`);
  const candidates = async () => (await read()).filter((one) => !isKnown(one) || isOwn(one));
  // A member's copy may name an application that the deployment has left.
  const orphans = isToPrune
    ? await readConfirmed(candidates, "Muster cannot determine whether it should be pruned")
    : (await candidates()).filter(isKnown);
  return orphans.toSorted(
    (a, b) => Number(a.spec.holder !== undefined) - Number(b.spec.holder !== undefined),
  );
}
