/** Decides whether the fleet can lose a node or its disk without losing an acknowledged write. */
import type { SimulatedNode, World } from "../world/world.ts";

/** Returns whether every cohort has a full set of voters that can replace the node. */
export function canSpare({ nodes, live }: World, node: SimulatedNode): boolean {
  const gone = new Set(nodes.filter(({ isGone }) => isGone).map(({ id }) => id));
  const leading = new Set<string>();
  for (const member of live.flatMap(({ agent }) => agent?.cohorts() ?? [])) {
    const { voters } = member.status();
    if (voters.some((id) => gone.has(id)) || voters.length < 3) return false;
    // A voter that has not received the cohort's state yet cannot make up for the loss of another voter.
    const holders = live.filter(
      ({ id, agent }) =>
        voters.includes(id) &&
        agent?.cohorts().some((own) => own.id === member.id && own.state !== undefined),
    );
    if (holders.length < voters.length) return false;
    if (member.isLeader) leading.add(member.id);
  }
  // Without a leader, it is unknown which nodes a cohort needs.
  return live.length >= 3 && (node.agent?.cohorts() ?? []).every(({ id }) => leading.has(id));
}

/** Returns whether every voter has every committed entry, so that a majority has them without any one disk. */
export function isFullyReplicated({ live }: World): boolean {
  return live
    .flatMap(({ agent }) => agent?.cohorts().filter(({ isLeader }) => isLeader) ?? [])
    .map((leader) => leader.status())
    .every(({ voters, match, commitIndex }) => voters.every((id) => (match.get(id) ?? 0) >= commitIndex));
}
