/** Finds the deployments that are briefly unavailable when a new version of a secret or config rolls out. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { ConfigWriteResponse } from "../../model/storage/config.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { updateStopsFirst } from "../../model/deployment/stop-first.ts";
import type { MusterClient } from "../../client/muster-client.ts";

/**
 * Returns the names of the updated deployments whose only replica stops before its replacement starts. The
 * result is only used for a warning after the value has been set, so failed queries are ignored.
 */
export async function interruptedDeployments(
  client: MusterClient,
  { namespace }: DeploymentKey,
  { users }: ConfigWriteResponse,
): Promise<readonly string[]> {
  const updated = users.filter(({ effect }) => effect === "update");
  const views = await Promise.all(
    updated.map(({ name }) => client.inspect({ namespace, name }).catch(() => undefined)),
  );
  return views.flatMap((view) =>
    view !== undefined && updateStopsFirst(view.spec.template, view.spec) ? deploymentName(view) : [],
  );
}
