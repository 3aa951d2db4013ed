/** A cohort's view of the fleet: the nodes last reported by the membership protocol, by ID. */
import { toleratesCordon } from "../../model/scheduling/constraints.ts";
import type { Place } from "../../model/scheduling/place.ts";
import { causeText, type Cause } from "../../model/causes/cause.ts";
import { shortId, type NodeId } from "../../model/ids.ts";
import { keepNewest } from "../../model/keep-newest.ts";
import type { Candidate, Members, NamedNode } from "./messages.ts";

export interface KnownFleet extends Pick<Members, "shutDown" | "isMinority" | "reach" | "partial"> {
  readonly alive: ReadonlyMap<NodeId, Candidate>;
  readonly suspect: ReadonlyMap<NodeId, NamedNode>;
  readonly dead: ReadonlyMap<NodeId, NamedNode>;
}

export function fleetOf(members: Members): KnownFleet {
  return {
    alive: byId(members.alive),
    suspect: byId(members.suspect),
    dead: byId(members.dead),
    shutDown: members.shutDown,
    isMinority: members.isMinority,
    reach: members.reach,
    partial: members.partial,
  };
}

function byId<T extends NamedNode>(nodes: readonly T[]): Map<NodeId, T> {
  return new Map(nodes.map((node) => [node.id, node] as const));
}

/**
 * Returns whether the node is neither alive, suspect nor dead. The membership protocol never knew such a
 * node, or has forgotten it.
 */
export function isUnknown(fleet: KnownFleet, node: NodeId): boolean {
  return !fleet.alive.has(node) && !fleet.suspect.has(node) && !fleet.dead.has(node);
}

/**
 * Returns whether a dead node has left, is forgotten, or is confirmed to be off. An announced shutdown is not
 * enough, because the machine may have booted again on the other side of a partition.
 */
export function isKnownOff(node: NamedNode | undefined): boolean {
  return node?.isOff === true || node?.hasLeft === true || node?.isForgotten === true;
}

/** The number of unknown nodes for which each of a leader's tables keeps an entry. */
export const unknownNodesMax = 256;

/** Bounds a leader's table of nodes. One term can outlast any number of replaced machines. */
export function forgetUnknownNodes(table: Map<NodeId, unknown> | Set<NodeId>, fleet: KnownFleet): void {
  keepNewest(table, unknownNodesMax, (node) => !isUnknown(fleet, node));
}

/** Returns whether the node supports a protocol version. */
export function supportsProtocol({ protocol }: NamedNode, version: number): boolean {
  return protocol === undefined || protocol >= version;
}

/**
 * Returns the names of nodes that do not support a protocol version. Dead nodes are included, because they
 * may come back.
 */
export function outdatedNodeNames(fleet: KnownFleet, version: number): readonly string[] {
  if (fleet.partial !== undefined) return fleet.partial.behind(version);
  return [...fleet.alive.values(), ...fleet.suspect.values(), ...fleet.dead.values()]
    .filter((node) => node.hasLeft !== true && !supportsProtocol(node, version))
    .map(({ name }) => name)
    .toSorted();
}

/** Returns the node's name, or the start of its ID if the name is unknown. */
export function nodeName(fleet: KnownFleet, node: NodeId): string {
  const named = fleet.alive.get(node) ?? fleet.suspect.get(node) ?? fleet.dead.get(node);
  return named?.name ?? shortId(node);
}

/**
 * Returns the fields of the `break` log entry for the promises of a node that is dead or has left the fleet.
 */
export function lossOf(
  fleet: KnownFleet,
  node: NodeId,
): { readonly reason: Cause; readonly heardMs?: number } {
  const { hasLeft, heardMs, shutdown } = fleet.dead.get(node) ?? {};
  // Without `heardMs`, which marks an event as a node's death.
  if (shutdown !== undefined && hasLeft !== true)
    return { reason: causeText("node-shut-down", { node: nodeName(fleet, node) }) };
  const reason = causeText(hasLeft === true ? "node-left" : "node-dead", { node: nodeName(fleet, node) });
  return heardMs === undefined ? { reason } : { reason, heardMs };
}

/**
 * Returns whether scheduling is worth a retry: "node" if a node came up, accepts replicas again or has new
 * labels, and "free" if a node has more free capacity. Set `isNear` if placement depends on other
 * deployments' replicas: a change in a node's replica count then also returns "free".
 */
export function hintsImproved(
  before: KnownFleet | undefined,
  after: KnownFleet,
  isNear: boolean,
): "node" | "free" | undefined {
  let freed = false;
  for (const [id, now] of after.alive) {
    const then = before?.alive.get(id);
    if (then === undefined || isOpened(then, now)) return "node";
    if (now.free.cpuMillis > then.free.cpuMillis || now.free.memoryBytes > then.free.memoryBytes)
      freed = true;
    if ((now.free.diskBytes ?? 0) > (then.free.diskBytes ?? 0)) freed = true;
    if (isNear && now.promises !== then.promises) freed = true;
  }
  return freed ? "free" : undefined;
}

/** Returns whether the node is cordoned or drained, but still runs the replicas with this placement. */
export function isCordonTolerated(node: Candidate, place: Place | undefined): boolean {
  return node.isClosed === true && node.shutdown === undefined && toleratesCordon(place);
}

function isOpened(then: Candidate, now: Candidate): boolean {
  const takes = ({ isClosed, isLeaving }: Candidate): boolean => isClosed !== true && isLeaving !== true;
  return (
    (takes(now) && !takes(then)) ||
    now.runtimes?.join() !== then.runtimes?.join() ||
    JSON.stringify(now.labelsAndTaints) !== JSON.stringify(then.labelsAndTaints)
  );
}
