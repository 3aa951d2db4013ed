/** Chooses the node for data that no live node has. */
import { formatMemory } from "../../format/bytes.ts";
import { callNeedsOf, sharedVolumesOf } from "../../model/deployment/template.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import type { DeploymentView } from "../../model/views.ts";
import { watchedVolumesOf } from "../../core/cohort/shared-volumes/volume-nodes.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import type { FindNodesPorts } from "../cohorts/find-nodes.ts";
import {
  candidatesFor,
  compareOffers,
  offersFor,
  offerTimeoutMs,
  type Load,
  type TargetPorts,
} from "../moving/targets.ts";
import { downAmong, sharedNodes, type FindDataPorts } from "./find-data.ts";
import { ownerSlots } from "./install-plan.ts";
import type { Data } from "./steps.ts";

export type ChooseNodePorts = FindDataPorts & FindNodesPorts & TargetPorts & { readonly view: FleetView };

interface Source {
  readonly bytes: number;
  /** The only node that the caller accepts. */
  readonly wanted?: NodeId | undefined;
  /** The node that has the snapshot, or receives the archive. */
  readonly preferred?: NodeId;
  /** The snapshot becomes the data, so its node needs no space for a copy. */
  readonly isConsumed?: boolean;
}

/** The number of nodes that are asked at a time. */
const batchSize = 32;
const reasonsMax = 5;

/** Returns a node with enough disk space, on which all users of the data can run. Rejects with ProblemError. */
export async function chooseNode(ports: ChooseNodePorts, data: Data, source: Source): Promise<NodeId> {
  const users = data.users.filter(({ spec }) => spec.template.oneOff === undefined);
  const imageBytes = imageBytesOf(data, source.bytes);
  const required = data.intact?.node ?? (await nodeOfOtherVolumes(ports, users));
  const { wanted } = source;
  if (wanted !== undefined && wanted !== (required ?? wanted))
    throw new ProblemError({
      code: "conflict",
      message: `${formatData(data.ref)} cannot go to node ${nodeNameOf(ports.view, wanted)}, because its deployments have other volumes on ${nodeNameOf(ports.view, required ?? wanted)}`,
      next: "choose that node, or move those volumes first",
    });
  const loads = required === undefined ? users.map((view) => loadOf(data, view)) : [];
  const taken = required === undefined ? nodesOfOtherReplicas(data) : [];
  const evaluate = async (node: NodeId) => {
    if (taken.includes(node)) throw new Error("has the volumes of another replica");
    const needed = imageBytes + (node === source.preferred && source.isConsumed === true ? 0 : source.bytes);
    const { bytes: room } = await ports.peers.call(node, methods.snapshotRoom, {}, offerTimeoutMs);
    if (room < needed)
      throw new Error(
        `needs ${formatMemory(needed)} of disk space, and has ${formatMemory(Math.max(0, room))}`,
      );
    const offers = await offersFor(ports, node, loads);
    if (!offers.ok) throw new Error(offers.error);
    return [{ node, room, offers: offers.value }];
  };
  const nodes = required === undefined ? await candidatesOf(ports, users, source) : [required];
  const reasons: string[] = [];
  for (let at = 0; at < nodes.length; at += batchSize) {
    const results = nodes.slice(at, at + batchSize).map((node) =>
      evaluate(node).catch((error: unknown) => {
        reasons.push(`${nodeNameOf(ports.view, node)}: ${errorMessage(error)}`);
        return [];
      }),
    );
    const fitting = (await Promise.all(results)).flat();
    fitting.sort((a, b) => compareOffers(a.offers, b.offers) || b.room - a.room);
    const chosen = fitting.find(({ node }) => node === source.preferred) ?? fitting[0];
    if (chosen !== undefined) return chosen.node;
  }
  throw new ProblemError({
    code: "unplaceable",
    message: `no node can take ${formatData(data.ref)}: ${reasons.toSorted().slice(0, reasonsMax).join("; ") || `${wanted === undefined ? "none is" : `${nodeNameOf(ports.view, wanted)} is not`} open to new replicas`}`,
    next:
      required === undefined
        ? "make room, or add a machine"
        : "make room on that node, which has other volumes of the same deployments",
  });
}

/** Returns the size of the image into which the first start copies the data, or 0 for plain volumes. */
function imageBytesOf({ ref, slot, users }: Data, bytes: number): number {
  const owner = users.find(({ id }) => id === slot?.deployment);
  const size = owner && callNeedsOf(owner.spec).storage?.bytes;
  if (size === undefined || bytes < size) return size ?? 0;
  throw new ProblemError({
    code: "conflict",
    message: `the data has ${formatMemory(bytes)}, but the storage of ${formatData(ref)} is only ${formatMemory(size)}`,
    next: "raise storage, apply the change, and try again",
  });
}

function loadOf(data: Data, view: DeploymentView): Load {
  const isOwner = view.name === data.ref.name && sharedVolumesOf(view.spec).length === 0;
  return { view, count: Math.min(view.desired, isOwner ? ownerSlots(data).length : Infinity) };
}

/** Returns the live node with a shared volume that must be on the same node as the data. */
async function nodeOfOtherVolumes(
  ports: ChooseNodePorts,
  users: readonly DeploymentView[],
): Promise<NodeId | undefined> {
  const nodes = [
    ...(await sharedNodes(
      ports,
      users.flatMap(({ spec }) => sharedVolumesOf(spec)),
    )),
  ];
  const holders = new Set(users.flatMap(({ spec }) => watchedVolumesOf(spec).map(holderNameOf)));
  for (const name of holders.difference(new Set(users.map((view) => view.name)))) {
    const found = await ports.deployments.inspect({ namespace: users[0]?.namespace ?? "", name });
    if (found.ok) nodes.push(...(found.value.homes ?? []).map(({ node }) => node));
  }
  const down = await downAmong(ports, nodes);
  return nodes.find((node) => !down.includes(node));
}

/**
 * Without `perReplica`, all replicas on a node use one directory, which the restored data would replace. With
 * `everywhere`, a node runs only one replica.
 */
function nodesOfOtherReplicas(data: Data): readonly NodeId[] {
  const { homes = [], spec } = data.users.find(({ name }) => name === data.ref.name) ?? {};
  const isSeparate = data.volumes.entries().every(([name, { volume }]) => name !== volume);
  if (isSeparate && !isEverywhere(spec?.place)) return [];
  const slots = ownerSlots(data);
  return homes.flatMap(({ replica, node }) => (slots.includes(replica) ? [] : node));
}

async function candidatesOf(
  ports: ChooseNodePorts,
  views: readonly DeploymentView[],
  { wanted, preferred }: Source,
): Promise<readonly NodeId[]> {
  const first = wanted ?? preferred;
  const located = first === undefined ? undefined : await ports.discovery.locate(first);
  const members = [
    ...(located?.kind === "found" ? [located.member] : []),
    ...(wanted === undefined ? await candidatesFor(ports, { views }) : []),
  ];
  const open = members.filter(({ status, meta }) => status === "alive" && meta.condition === undefined);
  return [...new Set(open.map(({ id }) => id))];
}
