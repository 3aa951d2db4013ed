/** Finds the users of shared replicated volumes, and refuses changes that would take a volume away from them. */
import type { DeploymentView } from "../views.ts";
import { type ListedDeployment, isKnown, unknownProblem } from "../deployment/listed-deployment.ts";
import type { Problem } from "../problems/problem.ts";
import { advise } from "../problems/advice-text.ts";
import { deploymentName } from "../deployment/spec.ts";
import { formatVolumeUsers } from "./volume-users.ts";
import { heldVolumeOf } from "./volume-holder.ts";
import { heldVolumesOf } from "./guest.ts";
import { holderNameOf, volumeOfHolderName } from "./guest-volume.ts";
import { isStopped } from "../deployment/replica-count.ts";

/** Returns the volume of a holder. Without a response from the cohort, only the name can show that. */
export function volumeOf(listed: ListedDeployment): string | undefined {
  return isKnown(listed) ? heldVolumeOf(listed.spec) : volumeOfHolderName(listed.name);
}

export function isHolder(listed: ListedDeployment): boolean {
  return volumeOf(listed) !== undefined;
}

type Key = Pick<DeploymentView, "namespace" | "name">;

export function usesHolder(user: DeploymentView, { namespace, name }: Key): boolean {
  return user.namespace === namespace && heldVolumesOf(user.spec.template).map(holderNameOf).includes(name);
}

/** Returns the deployments that mount the holder's volume, including stopped ones, sorted by name. */
export function usersOf(holder: Key, all: readonly ListedDeployment[]): readonly DeploymentView[] {
  return all
    .filter(isKnown)
    .filter((view) => view.status === "active" && usesHolder(view, holder))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

export type HolderChange = "removed" | "stopped" | "rolled back";

/** A stopped user prevents only the removal, after which that user could not start again. */
export function usedVolumeProblem(
  holder: Key,
  all: readonly ListedDeployment[],
  change: HolderChange,
): Problem | undefined {
  const refusal = `volume ${holder.namespace}/${volumeOfHolderName(holder.name)} was not ${change}`;
  const users = usersOf(holder, all).filter(({ spec }) => change === "removed" || !isStopped(spec));
  const [first] = users;
  if (first === undefined) {
    const unknown = all.find((one) => !isKnown(one) && !isHolder(one) && one.status === "active");
    return unknown && unknownProblem(unknown, `it may use the volume, and ${refusal}`);
  }
  const deployment = deploymentName(first);
  return {
    code: "conflict",
    message: `${refusal}: it is used by ${formatVolumeUsers(users)}`,
    ...(change === "removed"
      ? advise`first remove the volume from each user, or delete the user: ${{ kind: "delete", deployment }}`
      : advise`first stop each user: ${{ kind: "stop", deployment }} --wait`),
  };
}
