/**
 * Plans a volume move from the current state of the fleet: which volumes and replicas move, and whether the
 * move must be rejected or must wait before stopping replicas.
 */
import type { DeploymentsApi } from "../../api/deployments.ts";
import { moveSetOf } from "../../core/moving/move-set.ts";
import { advise, manualCommand } from "../../model/problems/advice-text.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MoveSet, MoveSetVolume, MoveRequest } from "../../model/storage/volume-move.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { runsOnce, type PromiseTerms } from "../../model/cohort/promise.ts";
import { viewProblem, type Confinement } from "../../model/permissions/confinement.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { sharedVolumesOf } from "../../model/deployment/template.ts";
import type { DeploymentView } from "../../model/views.ts";
import { allKnown, unknownProblem, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { mounts, placesOf, unfinished } from "./fence.ts";
import { usesCopies } from "../../model/storage/replication.ts";
import { awaitsUpdate } from "../../model/problems/diagnosis.ts";
import { volumeKey } from "../../core/moving/move-records.ts";
import type { VolumeIdentities } from "../containers/volume-identities.ts";
import { immovablePathsOf } from "../../model/storage/replica-data.ts";

export interface PlanningPorts {
  readonly deployments: Pick<DeploymentsApi, "inspect"> & {
    /**
     * Lists the deployments. Waits for each deployment's leader for as long as a write request would wait.
     */
    listAwaitingLeaders(namespace: string): Promise<readonly ListedDeployment[]>;
  };
  readonly volumes: Pick<VolumeStore, "owners">;
  readonly identities: Pick<VolumeIdentities, "recorded" | "refuseMissing">;
  readonly volumeLocations: Pick<VolumeLocations, "of">;
  readonly view: FleetView;
  readonly promiseTable: PromiseTableDriver;
}

export interface Plan {
  readonly cargo: MoveSet;
  /** The deployments that take part in the move. */
  readonly views: readonly DeploymentView[];
}

/** Returns the plan for a move. Rejects with ProblemError if the move is not possible. */
export async function planMove(
  ports: PlanningPorts,
  request: MoveRequest & Confinement,
  self: NodeId,
): Promise<Plan> {
  const { namespace, name } = request;
  const here = nodeNameOf(ports.view, self);
  const present = (await ports.volumes.owners()).flatMap(({ owner, volumes }) =>
    volumes.map((volume) => ({ owner, volume })),
  );
  // A move without a missing volume would start its replica empty on the target.
  const stored = [
    ...new Map([...ports.identities.recorded(), ...present].map((one) => [volumeKey(one), one])).values(),
  ];
  const deployments = await affectedDeployments(ports, request, stored);
  const { volumes, parties: movedDeployments } = moveSetOf(request, { node: self, stored, deployments });
  await ports.identities.refuseMissing(volumes);
  if (volumes.length === 0)
    throw new ProblemError({
      code: "not-found",
      message: `node ${here} has no volume data for ${namespace}/${name ?? request.volume}`,
      ...advise`${{ kind: "list-volumes" }} lists the volumes of all nodes`,
    });
  const views = deployments.filter(({ id }) => movedDeployments.some(({ deployment }) => deployment === id));
  for (const view of views) assertMovable(view, request);
  const shared = volumes.flatMap(({ owner, volume }) =>
    owner.name === undefined ? `${namespace}/${volume}` : [],
  );
  const epochs = shared.map(async (volume) => {
    const location = await ports.volumeLocations.of(volume);
    if (location?.node === self) return { volume, epoch: location.epoch + 1 };
    throw new ProblemError({
      code: "conflict",
      message: `cannot move the volume ${volume}: node ${here} is not recorded as the node with the volume's current data`,
    });
  });
  return { cargo: { volumes, parties: movedDeployments, epochs: await Promise.all(epochs) }, views };
}

/**
 * Returns the deployments that may have to move: the requested deployment, and all others in the namespace if
 * a shared volume is involved. Rejects if the state of any of them is unknown: that deployment might mount
 * the shared volume, and its per-replica volumes would be left behind.
 */
async function affectedDeployments(
  { deployments }: PlanningPorts,
  { namespace, name }: MoveRequest,
  stored: readonly MoveSetVolume[],
): Promise<readonly DeploymentView[]> {
  if (name !== undefined) {
    const found = await deployments.inspect({ namespace, name });
    if (!found.ok) throw new ProblemError(found.error);
    assertMovable(found.value, {});
    // `copies` may have been added while this move was copying the plain volumes.
    if (usesCopies(found.value))
      throw new ProblemError({
        code: "conflict",
        message: `the volumes of ${namespace}/${name} are now replicated`,
        next: "run the command again",
      });
    if (sharedVolumesOf(found.value.spec).length === 0) return [found.value];
  }
  const listed = await deployments.listAwaitingLeaders(namespace);
  const owners = new Set(
    stored.flatMap(({ owner }) => (owner.namespace === namespace ? (owner.name ?? []) : [])),
  );
  const consequence = "it is not known whether its data has to move too";
  // The list omits a deployment whose cohort record is unreachable, so look up each unlisted deployment
  // that has volumes on this node.
  for (const owner of owners.difference(new Set(listed.map((one) => one.name)))) {
    const found = await deployments.inspect({ namespace, name: owner });
    if (found.ok ? found.value.status === "active" : found.error.code !== "not-found")
      throw new ProblemError(unknownProblem({ namespace, name: owner }, consequence));
  }
  const views = allKnown(listed, consequence).filter(({ status }) => status === "active");
  // A view from a non-leader may lack the latest mounts and data locations.
  const stale = views.find(
    (view) =>
      view.freshness.source !== "steward" && (owners.has(view.name) || sharedVolumesOf(view.spec).length > 0),
  );
  if (stale !== undefined) throw new ProblemError(unknownProblem(stale, consequence));
  return views;
}

export function assertMovable(view: DeploymentView, { isConfined }: Confinement): void {
  const deployment = deploymentName(view);
  if (view.freshness.source !== "steward")
    throw new ProblemError(unknownProblem(view, "its data cannot move"));
  if (view.status !== "active")
    throw new ProblemError({ code: "not-found", message: `${deployment} is being deleted` });
  if (isEverywhere(view.spec.place))
    throw new ProblemError({
      code: "invalid-request",
      message: `${deployment} has one replica on each node, so its data cannot move to another node`,
    });
  const denied = isConfined === true ? viewProblem(view) : undefined;
  if (denied !== undefined) throw new ProblemError(denied);
  const paths = immovablePathsOf(view);
  if (paths.length > 0)
    throw new ProblemError({
      code: "conflict",
      message: `${deployment} has data in ${paths.join(", ")}, which is not in a mounted volume and cannot move`,
      next: `see ${manualCommand("reference/volumes")} for the steps that turn those files into a volume`,
    });
}

/**
 * Returns the reason why replicas must not be stopped yet, if any. The caller must not await anything between
 * this call and stopping the replicas, or the promise table could change after the check.
 */
export function reasonToWait(
  { promiseTable }: PlanningPorts,
  { cargo: moveSet, views }: Plan,
): string | undefined {
  const updated = views.find(({ replicas, templateHash }) =>
    replicas.some((one) => one.phase !== "broken" && awaitsUpdate({ templateHash }, one)),
  );
  if (updated !== undefined) return `an update of ${deploymentName(updated)} is in progress`;
  const users = unfinished(promiseTable).filter((terms) => mounts(terms, moveSet));
  const run = users.find(runsOnce);
  if (run !== undefined) return `a run of ${deploymentName(run)} is active`;
  const newcomer = users.find((terms) => !isIncluded(terms, moveSet));
  return newcomer && `replica ${newcomer.replica} of ${deploymentName(newcomer)} is still starting`;
}

/** Returns whether the move includes the replica's slot and every volume that it mounts. */
function isIncluded(terms: PromiseTerms, { parties: movedDeployments, volumes }: MoveSet): boolean {
  const moved = movedDeployments.find(({ deployment }) => deployment === terms.deployment);
  return (
    moved?.slots.includes(terms.replica) === true &&
    placesOf(terms).every(({ owner, volume }) =>
      volumes.some((one) => one.owner.deployment === owner.deployment && one.volume === volume),
    )
  );
}
