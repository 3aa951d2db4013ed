/** What a cohort knows of the fleet: its members as membership last told them, by their ids. */
import { shortId, type NodeId } from "../../model/ids.ts";
import type { Candidate, Members, NamedNode } from "./messages.ts";

export interface KnownFleet {
  readonly alive: ReadonlyMap<NodeId, Candidate>;
  readonly suspect: ReadonlyMap<NodeId, NamedNode>;
  readonly dead: ReadonlyMap<NodeId, NamedNode>;
}

export function fleetOf(members: Members): KnownFleet {
  return {
    alive: byId(members.alive),
    suspect: byId(members.suspect),
    dead: byId(members.dead),
  };
}

function byId<T extends NamedNode>(nodes: readonly T[]): Map<NodeId, T> {
  return new Map(nodes.map((node) => [node.id, node] as const));
}

/** Neither alive, nor suspect, nor dead: membership has never heard of it, or has forgotten it. */
export function isUnknown(fleet: KnownFleet, node: NodeId): boolean {
  return !fleet.alive.has(node) && !fleet.suspect.has(node) && !fleet.dead.has(node);
}

/** Whether the node knows a version of the protocol. */
export function knows({ protocol }: NamedNode, version: number): boolean {
  return protocol === undefined || protocol >= version;
}

/** Names of those that do not know a version and may still take part, dead ones too: they may come back. */
export function namesBehind(fleet: KnownFleet, version: number): readonly string[] {
  return [...fleet.alive.values(), ...fleet.suspect.values(), ...fleet.dead.values()]
    .filter((node) => node.hasLeft !== true && !knows(node, version))
    .map(({ name }) => name)
    .toSorted();
}

/** The node's name, or the start of its id when no name is known. */
export function nodeName(fleet: KnownFleet, node: NodeId): string {
  const named = fleet.alive.get(node) ?? fleet.suspect.get(node) ?? fleet.dead.get(node);
  return named?.name ?? shortId(node);
}

/** Why the promises of a lost node break, as the log may have it. */
export function lossOf(
  fleet: KnownFleet,
  node: NodeId,
): { readonly reason: string; readonly heardMs?: number } {
  const { hasLeft, heardMs } = fleet.dead.get(node) ?? {};
  const reason = `node ${nodeName(fleet, node)} ${hasLeft === true ? "has left the fleet" : "is dead"}`;
  return heardMs === undefined ? { reason } : { reason, heardMs };
}

/**
 * Whether what had no place may have one: some node came up, takes replicas again or has other labels, or has more free than before.
 * `isNear`: whom nodes run matters, too.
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
    if (isNear && now.promises !== then.promises) freed = true;
  }
  return freed ? "free" : undefined;
}

function isOpened(then: Candidate, now: Candidate): boolean {
  const takes = ({ isClosed, isLeaving }: Candidate): boolean => isClosed !== true && isLeaving !== true;
  return (takes(now) && !takes(then)) || JSON.stringify(now.marks) !== JSON.stringify(then.marks);
}
