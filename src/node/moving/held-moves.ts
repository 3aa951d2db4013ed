/** Moves of shared replicated volumes. Volumes with a common user move together, and their users follow. */
import { type Confinement, unknownReachProblem } from "../../model/permissions/confinement.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MoveRequest, MoveView } from "../../model/storage/volume-move.ts";
import { type PlanningPorts, assertMovable } from "./planning.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { standsFor } from "../../model/storage/volumes.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { usersOf, volumeOf } from "../../model/storage/held-volumes.ts";

/**
 * Redirects a request for such a volume, or for one of its users, to the holder that the others follow.
 * Rejects with ProblemError.
 */
export async function withLeadingHolder(
  { deployments }: PlanningPorts,
  request: MoveRequest,
): Promise<MoveRequest> {
  const { namespace, name, volume = "", replica: _replica, ...options } = request;
  const named = await deployments.inspect({ namespace, name: name ?? holderNameOf(volume) });
  if (!named.ok) return request;
  const [used] = standsFor(named.value.spec);
  const found =
    used === undefined || used === volumeOf(named.value)
      ? named
      : await deployments.inspect({ namespace, name: holderNameOf(used) });
  if (!found.ok) throw new ProblemError(found.error);
  const beside = found.value.spec.holder?.beside;
  const followed =
    beside === undefined ? found : await deployments.inspect({ namespace, name: holderNameOf(beside) });
  // The followed volume may have been removed since the last apply.
  if (!followed.ok && followed.error.code !== "not-found") throw new ProblemError(followed.error);
  const leading = volumeOf(followed.ok ? followed.value : found.value);
  return leading === undefined ? request : { ...options, namespace, name: holderNameOf(leading) };
}

/** Returns the volumes and the replicas that follow the holder. Rejects with ProblemError if a user must not move. */
export async function planHeldMove(
  ports: PlanningPorts,
  holder: DeploymentView,
  request: MoveRequest & Confinement,
): Promise<Pick<MoveView, "volumes" | "deployments">> {
  const all = await ports.deployments.listAwaitingLeaders(holder.namespace);
  const unknown = request.isConfined === true ? all.find((one) => !isKnown(one)) : undefined;
  if (unknown !== undefined) throw new ProblemError(unknownReachProblem(deploymentName(unknown)));
  const group = [
    holder,
    ...all.filter((one) => isKnown(one) && one.spec.holder?.beside === volumeOf(holder)),
  ];
  const users = [...new Set(group.flatMap((one) => usersOf(one, all).users))];
  for (const user of users) assertMovable(user, request);
  return {
    volumes: group.flatMap((one) => volumeOf(one) ?? []),
    deployments: users
      .filter(({ replicas }) => replicas.length > 0)
      .map(({ name, replicas }) => ({
        name,
        replicas: replicas.flatMap(({ replica, ready }) => (ready ? replica : [])),
      })),
  };
}
