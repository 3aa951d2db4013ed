/** Checks of partial views against the true state of the simulated fleet. */
import type { MemberRecord } from "../../src/model/fleet/member.ts";
import type { NodeId } from "../../src/model/ids.ts";

type ViewEntry = Pick<MemberRecord, "id" | "status">;

export interface ViewingNode {
  readonly id: NodeId;
  readonly view: readonly ViewEntry[];
}

function isUp({ status }: ViewEntry): boolean {
  return status === "alive" || status === "suspect";
}

/**
 * Returns a live node that lacks one of its live neighbours on the ring, or that takes a live member for
 * dead. Without `viewSize`, all nodes are neighbours.
 */
export function missingMember(live: readonly ViewingNode[], viewSize = Infinity): string | undefined {
  const ring = live.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  for (const [own, { id, view }] of ring.entries()) {
    const known = new Map(view.map((member) => [member.id, isUp(member)]));
    const missing = ring.find((other, at) => {
      const steps = Math.min(Math.abs(at - own), ring.length - Math.abs(at - own));
      return !(known.get(other.id) ?? steps > viewSize / 2);
    });
    if (missing !== undefined) return `${id} does not see ${missing.id} as alive`;
  }
  return undefined;
}

/** Returns a node that is gone, but that a live node takes for alive or suspect. */
export function staleMember(live: readonly ViewingNode[]): string | undefined {
  const ids = new Set(live.map(({ id }) => id));
  for (const { id, view } of live) {
    const stale = view.find((member) => isUp(member) && !ids.has(member.id));
    if (stale !== undefined) return `${id} sees ${stale.id}, which is gone, as ${stale.status}`;
  }
  return undefined;
}
