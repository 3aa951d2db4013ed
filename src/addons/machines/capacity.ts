/**
 * Pure estimates of what the scheduler would do with one machine more or less. The scheduler has the last
 * word: a drain that does not finish is cancelled.
 */
import { binOf, isPlaced, largestFirst, reserve, type Bin } from "./bin-packing.ts";
import { heldOn } from "../../client/waiting/drained.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { localVolumeMountsOf } from "../../model/deployment/template.ts";
import { noOverlayTaint } from "../../model/fleet/labels-and-taints.ts";
import type { LoadedImage } from "../../model/images/loaded-image.ts";
import { isEverywhere, placeText } from "../../model/scheduling/constraints.ts";
import { isGuest } from "../../model/storage/guest.ts";
import type { DeploymentView, NodeView, VolumesView } from "../../model/views.ts";
import type { PromisesView } from "../../api/fleet.ts";
import { dataVolumesOf } from "../../model/deployment/template.ts";

/** Returns a created machine without the taint `no-overlay`, which another such machine would get too. */
export function poolBinOf(node: NodeView, deployments: readonly DeploymentView[]): Bin {
  return binOf({ ...node, taints: (node.taints ?? []).filter((one) => one !== noOverlayTaint) }, deployments);
}

/** Returns the number of replicas that no node accepts, and that are not tied to a particular node. */
export function pendingCount(view: DeploymentView): number {
  const { spec, status, obstacles = [], why = [], job, desired, replicas } = view;
  const isTied = isEverywhere(spec.place) || isGuest(spec.template) || spec.template.oneOff !== undefined;
  if (status !== "active" || isTied || !obstacles.some(({ kind }) => kind === "no-place")) return 0;
  // `why` counts a job as one replica, however many run in parallel.
  if (job?.working !== undefined) {
    const { completions = 1, completed = 0 } = job.working;
    return Math.max(0, Math.min(desired, completions - completed) - replicas.filter(isPlaced).length);
  }
  return why.find(({ reason }) => !["data-away", "data-refused", "no-image"].includes(reason))?.replicas ?? 0;
}

export function versionKey({ spec, templateHash }: DeploymentView): string {
  return `${deploymentName(spec)} ${templateHash} ${placeText(spec.place)}`;
}

const isSchedulable = ({ status, condition }: NodeView): boolean =>
  status === "alive" && condition === undefined;

/** Returns whether a node has data, a running job or a replica that a drain does not move, or is a sole relay. */
export function isPinned(
  node: NodeView,
  nodes: readonly NodeView[],
  deployments: readonly DeploymentView[],
): boolean {
  if (nodes.some(({ status, relays }) => status !== "left" && relays?.join() === node.name)) return true;
  return deployments.some((view) => {
    const data = [...(view.homes ?? []), ...(view.copies ?? []).flatMap(({ copies }) => copies)];
    // The files in the `VOLUME` of an `everywhere` deployment belong to their machine, and end with it.
    const isOfMachine =
      isEverywhere(view.spec.place) &&
      dataVolumesOf(view.spec.template).every((one) => one.startsWith("own-"));
    if (!isOfMachine && data.some((one) => one.node === node.id)) return true;
    // A finished hook is still listed for a moment after its deletion.
    if (view.status !== "active") return false;
    if (isEverywhere(view.spec.place) || binOf(node, [view]).replicas.length === 0) return false;
    return view.spec.job !== undefined || heldOn(node.id, [view], []).staying.length > 0;
  });
}

/** Returns the node's replicas that need another node when this one goes. */
export function replicasToMove(node: NodeView, deployments: readonly DeploymentView[]): DeploymentSpec[] {
  return binOf(node, deployments).replicas.filter(({ place }) => !isEverywhere(place));
}

/** Rebalancing keeps every machine in use, so the test is whether the replicas would fit elsewhere. */
export function isUnneeded(
  node: NodeView,
  nodes: readonly NodeView[],
  deployments: readonly DeploymentView[],
): boolean {
  if (!isSchedulable(node) || isPinned(node, nodes, deployments)) return false;
  const bins = nodes
    .filter((one) => one !== node && isSchedulable(one))
    .map((one) => binOf(one, deployments));
  const replicas = replicasToMove(node, deployments).toSorted(largestFirst);
  return bins.length > 0 && replicas.every((spec) => reserve(bins, spec));
}

/** Returns the nodes whose disks are known to hold only caches. Volumes outlive their deployments. */
export function nodesWithoutData(
  { nodes }: VolumesView,
  { promises, unreachable, coverage }: PromisesView,
  deployments: readonly DeploymentView[],
  images: readonly LoadedImage[],
): readonly string[] {
  const caches = deployments.flatMap(({ spec }) =>
    localVolumeMountsOf(spec.template).flatMap(({ cache, volume }) =>
      cache ? `${deploymentName(spec)}/${volume}` : [],
    ),
  );
  return nodes
    .filter(({ volumes }) =>
      volumes.every((one) => caches.includes(`${one.namespace}/${one.name}/${one.volume}`)),
    )
    .filter(({ nodeName }) => coverage === undefined && !unreachable.includes(nodeName))
    .filter(({ oldCopies = [] }) => oldCopies.every(({ movedTo }) => movedTo !== undefined))
    .filter(({ nodeName }) => !images.some((image) => image.nodes.join() === nodeName))
    .map(({ node }) => node)
    .filter((node) => !promises.some((one) => one.node === node && one.unnamedData !== undefined));
}
