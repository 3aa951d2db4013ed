/**
 * Pure estimates of what the scheduler would do with one machine more or less. The scheduler has the last
 * word: a drain that does not finish is cancelled.
 */
import type { MachineType } from "../../client/provisioning/machine-type.ts";
import { heldOn } from "../../client/waiting/drained.ts";
import { deploymentName, type DeploymentSpec, type Resources } from "../../model/deployment/spec.ts";
import { localVolumeMountsOf, needsOf, requestOf } from "../../model/deployment/template.ts";
import { noOverlayTaint } from "../../model/fleet/labels-and-taints.ts";
import type { LoadedImage } from "../../model/images/loaded-image.ts";
import { portsConflict, placeOf } from "../../model/network/host-port.ts";
import { lacksRuntime } from "../../model/runtimes/advertised.ts";
import { nodeRuntimes } from "../../model/runtimes/runtime-table.ts";
import {
  isApart,
  isEverywhere,
  mostPerNode,
  placeText,
  specMisfit,
} from "../../model/scheduling/constraints.ts";
import { isGuest } from "../../model/storage/guest.ts";
import type { DeploymentView, NodeView, PromiseView, ReplicaView, VolumesView } from "../../model/views.ts";

/** A real or planned machine for bin packing. `reserve` changes it. */
export interface Bin {
  readonly node: Pick<NodeView, "id" | "name" | "zone" | "architecture" | "labels" | "taints" | "runtimes">;
  free: Resources;
  readonly replicas: DeploymentSpec[];
}

const isPlaced = ({ phase }: ReplicaView): boolean => !["completed", "stopped", "broken"].includes(phase);

function binOf(node: NodeView, deployments: readonly DeploymentView[]): Bin {
  const replicas = deployments.flatMap(({ replicas, spec }) =>
    replicas.filter((one) => one.node === node.id && isPlaced(one)).map(() => spec),
  );
  return { node, free: node.free, replicas };
}

/** Returns a created machine without the taint `no-overlay`, which another such machine would get too. */
export function poolBinOf(node: NodeView, deployments: readonly DeploymentView[]): Bin {
  return binOf({ ...node, taints: (node.taints ?? []).filter((one) => one !== noOverlayTaint) }, deployments);
}

/** Returns a new machine, with the replicas that run on every machine. */
export function newBin(type: MachineType, deployments: readonly DeploymentView[]): Bin {
  const bin: Bin = { node: { ...type, id: "", name: "" }, free: type.capacity, replicas: [] };
  for (const { spec } of deployments) if (isEverywhere(spec.place) && spec.replicas > 0) reserve([bin], spec);
  return bin;
}

export function fits({ node, free, replicas }: Bin, spec: DeploymentSpec): boolean {
  const name = deploymentName(spec);
  const { resources, runtime, holdsPorts, ports } = needsOf(spec.template);
  const count = (wanted: string): number => replicas.filter((one) => deploymentName(one) === wanted).length;
  const site = {
    ...node,
    runtimes: nodeRuntimes.filter((one) => node.runtimes?.includes(one) !== false),
    labelsAndTaints: { labels: node.labels, taints: node.taints ?? [] },
    runs: (other: string) => count(other) > 0,
  };
  const takesPort = ({ template }: DeploymentSpec): boolean =>
    needsOf(template).ports.some(
      (taken) =>
        (taken.published ?? 0) > 0 && ports.some((port) => portsConflict(placeOf(taken), placeOf(port))),
    );
  return (
    resources.cpuMillis <= Math.max(0, free.cpuMillis) &&
    resources.memoryBytes <= Math.max(0, free.memoryBytes) &&
    specMisfit(spec, site) === undefined &&
    !lacksRuntime(site, runtime) &&
    count(name) < (holdsPorts === true ? 1 : mostPerNode(spec.place, name)) &&
    !replicas.some((other) => isApart(other.place, name) || (holdsPorts === true && takesPort(other)))
  );
}

/** Adds a replica to the first bin that fits. Returns false if none does. */
export function reserve(bins: readonly Bin[], spec: DeploymentSpec): boolean {
  const bin = bins.find((one) => fits(one, spec));
  if (bin === undefined) return false;
  const { cpuMillis, memoryBytes } = requestOf(spec.template);
  bin.free = { cpuMillis: bin.free.cpuMillis - cpuMillis, memoryBytes: bin.free.memoryBytes - memoryBytes };
  bin.replicas.push(spec);
  return true;
}

export function largestFirst(a: DeploymentSpec, b: DeploymentSpec): number {
  const [first, second] = [requestOf(a.template), requestOf(b.template)];
  return second.memoryBytes - first.memoryBytes || second.cpuMillis - first.cpuMillis;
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
    if (data.some((one) => one.node === node.id)) return true;
    // A finished hook is still listed for a moment after its deletion.
    if (view.status !== "active") return false;
    if (view.spec.template.csi !== undefined || binOf(node, [view]).replicas.length === 0) return false;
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
  {
    promises,
    unreachable,
  }: { readonly promises: readonly PromiseView[]; readonly unreachable: readonly string[] },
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
    .filter(({ nodeName }) => !unreachable.includes(nodeName))
    .filter(({ oldCopies = [] }) => oldCopies.every(({ movedTo }) => movedTo !== undefined))
    .filter(({ nodeName }) => !images.some((image) => image.nodes.join() === nodeName))
    .map(({ node }) => node)
    .filter((node) => !promises.some((one) => one.node === node && one.unnamedData !== undefined));
}
