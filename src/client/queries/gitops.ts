/** Finds out whether GitOps manages a deployment, and whether it will revert a manual change. */
import { isStopped } from "../../model/deployment/replica-count.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { pauseKey } from "../../model/storage/store.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";

/**
 * Returns the GitOps add-on that manages the deployment `view`, if any. `all` holds the deployments in the
 * namespace of `view`.
 */
export function managerOf(
  view: { readonly name: string; readonly spec: { readonly application?: string | undefined } },
  all: readonly DeploymentView[],
): DeploymentView | undefined {
  const owner = all.find(({ name }) => name === view.spec.application && name !== view.name);
  return owner?.status === "active" &&
    owner.spec.template.api !== undefined &&
    owner.spec.template.labels["muster.program"] === "gitops"
    ? owner
    : undefined;
}

/** Returns the warning about a manual change to a deployment that `manager` manages. */
export async function revertNote(client: MusterClient, manager: DeploymentView): Promise<string> {
  const { namespace, name, spec } = manager;
  if (
    (await client.stores.get({ namespace, name }, pauseKey, { stale: true }).catch(ignoreRefusal)) !==
    undefined
  )
    return `GitOps is paused, and will revert this change after muster gitops resume -n ${namespace}`;
  const when = isStopped(spec) ? " when it runs again" : "";
  return `GitOps manages this deployment and will revert this change${when}; change the repository, or first run muster gitops pause -n ${namespace}`;
}
