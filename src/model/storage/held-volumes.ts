/** Finds the users of shared replicated volumes, and refuses changes that would take a volume away from them. */
import type { DeploymentView } from "../views.ts";
import { type ListedDeployment, isKnown, unknownProblem } from "../deployment/listed-deployment.ts";
import type { Problem } from "../problems/problem.ts";
import { advise } from "../problems/advice-text.ts";
import { deploymentName } from "../deployment/spec.ts";
import { formatVolumeUsers } from "./volume-users.ts";
import { heldVolumeOf } from "./volume-holder.ts";
import { volumeOfHolderName } from "./guest-volume.ts";
import { isStopped } from "../deployment/replica-count.ts";
import { findUsers, mountedSharedVolumesOf, type Users } from "./volumes.ts";

/** Returns the volume of a holder. Without a response from the cohort, only the name can show that. */
export function volumeOf(listed: ListedDeployment): string | undefined {
  return isKnown(listed) ? heldVolumeOf(listed.spec) : volumeOfHolderName(listed.name);
}

export function isHolder(listed: ListedDeployment): boolean {
  return volumeOf(listed) !== undefined;
}

type Key = Pick<DeploymentView, "namespace" | "name">;

export function usesHolder(user: DeploymentView, holder: Key): boolean {
  const volume = user.namespace === holder.namespace ? volumeOfHolderName(holder.name) : undefined;
  return volume !== undefined && mountedSharedVolumesOf(user.spec, "replicated").includes(volume);
}

/** Returns the deployments that mount the holder's volume, including stopped ones, sorted by name. */
export function usersOf({ namespace, name }: Key, all: readonly ListedDeployment[]): Users {
  const volume = volumeOfHolderName(name);
  if (volume === undefined) return { users: [], unknown: [] };
  const { users, unknown } = findUsers({ namespace, volume }, all, { role: "mounts", storage: "replicated" });
  return { users: users.toSorted((a, b) => (a.name < b.name ? -1 : 1)), unknown };
}

export type HolderChange = "removed" | "stopped" | "rolled back";

/** A stopped user prevents only the removal, after which that user could not start again. */
export function usedVolumeProblem(
  holder: Key,
  all: readonly ListedDeployment[],
  change: HolderChange,
): Problem | undefined {
  const refusal = `volume ${holder.namespace}/${volumeOfHolderName(holder.name)} was not ${change}`;
  const {
    users: declaring,
    unknown: [unknown],
  } = usersOf(holder, all);
  const users = declaring.filter(({ spec }) => change === "removed" || !isStopped(spec));
  const [first] = users;
  if (first === undefined) return unknown && unknownProblem(unknown, `it may use the volume, and ${refusal}`);
  const deployment = deploymentName(first);
  return {
    code: "conflict",
    message: `${refusal}: it is used by ${formatVolumeUsers(users)}`,
    ...(change === "removed"
      ? advise`first remove the volume from each user, or delete the user: ${{ kind: "delete", deployment }}`
      : advise`first stop each user: ${{ kind: "stop", deployment }} --wait`),
  };
}
