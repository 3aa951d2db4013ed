/** Predicts the votes and the copies of volumes that a drain cannot move, for lack of a spare node. */
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { misfit } from "../../model/scheduling/constraints.ts";
import { shortList } from "../../model/short-list.ts";
import { copyBytesOf } from "../../model/storage/replication.ts";
import { storeName, type StoreView } from "../../model/storage/store.ts";
import type { NodeView } from "../../model/views.ts";
import { formatStores } from "./store-quorum.ts";
import { formatReplicaName, formatSubject, isHolderName } from "../../format/volume-names.ts";

export interface FleetViews {
  readonly nodes: readonly NodeView[];
  readonly deployments: readonly ListedDeployment[];
  readonly stores: readonly StoreView[];
}

const namesMax = 10;

/** Returns the warnings to show before the node is drained. */
export function drainWarnings(node: NodeView, fleet: FleetViews): readonly string[] {
  const others = fleet.nodes.filter(
    ({ id, status, condition }) => id !== node.id && status === "alive" && condition !== "leaving",
  );
  return [...votesWarning(node, others, fleet), ...copiesWarning(node, others, fleet)];
}

function votesWarning(
  { id, name }: NodeView,
  others: readonly NodeView[],
  { deployments, stores }: FleetViews,
): readonly string[] {
  const undrained = others.filter(({ condition }) => condition !== "draining");
  const keepsVote = (voters: readonly string[], voter: string): boolean =>
    voters.includes(voter) && undrained.length < Math.min(voters.length, 3);
  const deploymentNames = deployments.filter(({ voters = [] }) => keepsVote(voters, id)).map(formatSubject);
  const storeNames = stores.filter(({ voters }) => keepsVote(voters, name)).map(storeName);
  const cohorts = [
    ...(deploymentNames.length === 0 ? [] : [shortList(deploymentNames, namesMax)]),
    ...(storeNames.length === 0 ? [] : [formatStores(storeNames)]),
  ];
  if (cohorts.length === 0) return [];
  const risk =
    others.length < 2
      ? `there is no quorum while ${name} is off`
      : `keep the other machines up while ${name} is off, or the quorum is lost`;
  return [`there is no spare machine, so ${name} stays a voter of ${cohorts.join(" and of ")}; ${risk}`];
}

function copiesWarning(
  { id, name }: NodeView,
  others: readonly NodeView[],
  { deployments }: FleetViews,
): readonly string[] {
  const replicas = deployments.filter(isKnown).flatMap((view) =>
    (view.copies ?? []).flatMap((slot) => {
      const { replica, copies } = slot;
      if (!copies.some(({ node, state }) => node === id && state === "current")) return [];
      const hasCopy = (other: NodeView): boolean =>
        copies.some(({ node, state }) => node === other.id && state !== "outdated");
      const targets = others.filter(
        (other) => hasCopy(other) || acceptsCopy(other, view.spec, copyBytesOf(view.spec, [slot])),
      );
      return targets.length < 2 ? [{ view, replica }] : [];
    }),
  );
  if (replicas.length === 0) return [];
  const names = replicas.map(({ view, replica }) => formatReplicaName(deploymentName(view), replica));
  const what = replicas.some(({ view }) => isHolderName(view.name)) ? "data" : "replicated volumes";
  return [
    `no other machine fits the ${what} of ${shortList(names, namesMax)}, so their copies stay on ${name}; they have no second copy while ${name} is off`,
  ];
}

function acceptsCopy(
  { runtimes: _runtimes, labels, taints = [], ...node }: NodeView,
  { place }: DeploymentSpec,
  storageBytes: number,
): boolean {
  return (
    node.condition === undefined &&
    (node.free.diskBytes ?? Infinity) >= storageBytes &&
    misfit(place, { ...node, labelsAndTaints: { labels, taints } }) === undefined
  );
}
