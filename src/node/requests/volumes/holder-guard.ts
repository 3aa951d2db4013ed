/** Refuses requests that would interrupt a shared replicated volume while deployments use it. */
import type { DeploymentKey, DeploymentsApi } from "../../../api/deployments.ts";
import { type HolderChange, isHolder, usedVolumeProblem } from "../../../model/storage/held-volumes.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { UserChange } from "../../../core/cohort/log/commands.ts";
import { formatSubject } from "../../../format/volume-names.ts";
import { volumeOfHolderName } from "../../../model/storage/guest-volume.ts";

/** Returns undefined for any deployment that is not a holder. A declaration is never checked. */
export async function holderProblem(
  deployments: Pick<DeploymentsApi, "list">,
  key: DeploymentKey,
  change: UserChange,
): Promise<Problem | undefined> {
  const effect = effectOf(change);
  if (effect === undefined || volumeOfHolderName(key.name) === undefined) return undefined;
  const all = await deployments.list(key.namespace);
  if (!all.some((one) => one.name === key.name && isHolder(one))) return undefined;
  if (effect !== "scaled up") return usedVolumeProblem(key, all, effect);
  return {
    code: "conflict",
    message: `${formatSubject(key)} cannot be scaled: it is mounted on one machine`,
    next: "scale the deployments that use it",
  };
}

function effectOf(change: UserChange): HolderChange | "scaled up" | undefined {
  if (change.kind === "scale" && change.replicas !== 1)
    return change.replicas === 0 ? "stopped" : "scaled up";
  if (change.kind === "undo") return "rolled back";
  return change.kind === "delete" ? "removed" : undefined;
}
