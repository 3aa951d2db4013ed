/**
 * Decides how many voters a cohort should have and on which nodes, and describes the resulting fault
 * tolerance to users.
 */
import type { NodeId } from "../../model/ids.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { supportsProtocol, nodeName, type KnownFleet } from "./fleet.ts";
import type { VoterChange } from "./messages.ts";
import { isOccupying, protocolOfState, type CohortState } from "./state.ts";
import { isWantedSlot } from "./slots.ts";
import { compareReliability } from "../../model/fleet/outages.ts";

/**
 * Returns 1 for one or two nodes, because two voters tolerate no more failures than one. Returns 5 if there
 * are at least five nodes and five replicas, and 3 otherwise.
 */
export function votersTarget(nodeCount: number, replicas: number): number {
  if (nodeCount < 3) return 1;
  return nodeCount >= 5 && replicas >= 5 ? 5 : 3;
}

export interface VoterSituation {
  readonly state: CohortState;
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly fleet: KnownFleet;
  readonly isLost: (node: NodeId) => boolean;
  /** Raft members whose log is close enough to the leader's. */
  readonly caughtUp: ReadonlySet<NodeId>;
  /** Voters that have lost log entries that they had acknowledged. */
  readonly forgetful: ReadonlySet<NodeId>;
}

/**
 * Returns the next configuration change toward the desired voters, if any.
 *
 * New Raft members join as learners first. A dead or leaving voter is removed only in the change that
 * promotes its replacement, and the group grows by two at a time. The voter count therefore stays odd and the
 * quorum never shrinks, unless nodes have left permanently and cannot be replaced.
 */
export function planVoters(situation: VoterSituation): VoterChange | undefined {
  const { state, voters, learners, fleet, isLost, forgetful } = situation;
  const dead = voters.filter(isLost);
  if (voters.length - dead.length <= voters.length / 2) return undefined;
  // Demote a voter that has lost log entries to a learner until it has caught up (invariant H17 in
  // docs/internals/protocols/cohort.md). The demotion costs no availability, because such a voter has already
  // stopped voting.
  const toDemote = voters.find((node) => forgetful.has(node));
  if (toDemote !== undefined) return { addLearners: [toDemote], promote: [], remove: [] };
  if (state.status !== "active") return undefined;
  const leaving = [...fleet.alive.values()].filter(({ isLeaving }) => isLeaving === true).map(({ id }) => id);
  const going = [...dead, ...leaving.filter((node) => voters.includes(node))];
  const nodeCount = fleet.alive.size + fleet.suspect.size - leaving.length;
  const target = Math.max(votersTarget(nodeCount, state.spec.replicas), voters.length);
  const wantedVoters = target - (voters.length - going.length);
  // With two nodes, the second keeps a copy of the log as a learner.
  const wantedLearners = wantedVoters === 0 && nodeCount === 2 && voters.length === 1 ? 1 : wantedVoters;
  const lostLearners = learners.filter(isLost);
  const liveLearners = learners.filter((node) => !isLost(node));
  const missing = wantedLearners - liveLearners.length;
  const newcomers = missing > 0 ? candidatesOf(situation).slice(0, missing) : [];
  if (newcomers.length > 0) return { addLearners: newcomers, promote: [], remove: lostLearners };
  const idle = liveLearners.slice(wantedLearners);
  if (idle.length > 0) return { addLearners: [], promote: [], remove: [...lostLearners, ...idle] };
  const primary = nodeCount === 2 && going.length === 0 ? primaryToFollow(situation) : undefined;
  if (primary !== undefined) return { addLearners: [], promote: [primary], remove: voters };
  const refill = promotion(situation, going, wantedVoters);
  if (refill !== undefined || liveLearners.length > 0) return refill;
  return shrinking(situation, votersTarget(nodeCount, state.spec.replicas));
}

/**
 * Returns the learner that should replace the single voter, because it runs a replicated volume's primary and
 * the voter runs none. A primary can continue without its secondary only if it can still reach the log.
 */
function primaryToFollow({ state, voters, learners, fleet, caughtUp }: VoterSituation): NodeId | undefined {
  if (voters.length !== 1 || state.copies.size === 0) return undefined;
  const primaries = new Set(
    [...state.copies].flatMap(([slot, { primary }]) => (isWantedSlot(state, slot) ? primary : [])),
  );
  if (voters.some((node) => primaries.has(node))) return undefined;
  return learners.find(
    (node) =>
      primaries.has(node) &&
      caughtUp.has(node) &&
      fleet.alive.has(node) &&
      fleet.alive.get(node)?.isLeaving !== true,
  );
}

/**
 * Reduces the number of voters after the fleet was shrunk on purpose. A voter that will never return must not
 * count toward the quorum, or the next failure would stop the group. If no node has left, dead voters keep
 * their votes, because they may return. Only caught-up voters stay, so that no log entry exists only on the
 * removed voters.
 */
function shrinking(
  { state, voters, fleet, caughtUp }: VoterSituation,
  target: number,
): VoterChange | undefined {
  const hasGone = (node: NodeId): boolean =>
    fleet.dead.get(node)?.hasLeft === true || fleet.alive.get(node)?.isLeaving === true;
  if (!voters.some(hasGone) || target >= voters.length) return undefined;
  const staying = voters
    .filter((node) => fleet.alive.has(node) && !hasGone(node) && caughtUp.has(node))
    .toSorted((a, b) => Number(b === state.steward) - Number(a === state.steward) || (a < b ? -1 : 1))
    .slice(0, target);
  if (staying.length < target) return undefined;
  return { addLearners: [], promote: [], remove: voters.filter((node) => !staying.includes(node)) };
}

/** Returns the voters that can succeed a leaving leader, sorted by ID. Empty if the leader is staying. */
export function successorsOf(
  steward: NodeId,
  voters: readonly NodeId[],
  fleet: KnownFleet,
): readonly NodeId[] {
  if (fleet.alive.get(steward)?.isLeaving !== true) return [];
  return voters
    .filter((node) => node !== steward && fleet.alive.has(node) && fleet.alive.get(node)?.isLeaving !== true)
    .toSorted();
}

function promotion(
  { voters, learners, fleet, caughtUp }: VoterSituation,
  going: readonly NodeId[],
  wantedVoters: number,
): VoterChange | undefined {
  const ready = learners.filter((node) => caughtUp.has(node) && fleet.alive.has(node));
  let count = Math.min(ready.length, wantedVoters);
  const sizeAfter = (): number => voters.length + count - Math.min(count, going.length);
  if (count > 0 && sizeAfter() % 2 === 0) count -= 1;
  if (count === 0) return undefined;
  return {
    addLearners: [],
    promote: ready.slice(0, count),
    remove: going.slice(0, count),
  };
}

/**
 * Returns the live nodes outside the Raft group whose protocol version supports the cohort's state. Nodes
 * with replicas come first, then those with the most free memory, then the lowest ID. Outbound-only nodes come
 * last, and unreliable nodes just before them.
 */
function candidatesOf({ state, voters, learners, fleet }: VoterSituation): NodeId[] {
  const holders = new Set<NodeId>();
  for (const promise of state.promises.values()) if (isOccupying(promise)) holders.add(promise.node);
  const inGroup = new Set([...voters, ...learners]);
  const protocol = protocolOfState(state);
  return [...fleet.alive.values()]
    .filter((node) => !inGroup.has(node.id) && node.isLeaving !== true && supportsProtocol(node, protocol))
    .sort(
      (a, b) =>
        Number(a.isOutboundOnly === true) - Number(b.isOutboundOnly === true) ||
        compareReliability(a, b) ||
        Number(holders.has(b.id)) - Number(holders.has(a.id)) ||
        b.free.memoryBytes - a.free.memoryBytes ||
        (a.id < b.id ? -1 : 1),
    )
    .map((node) => node.id);
}

/**
 * Returns warnings for the response to a write, naming the nodes whose loss would cost the cohort its quorum.
 * Empty if the cohort tolerates the loss of any one node.
 */
export function toleranceNotes(
  voters: readonly NodeId[],
  fleet: KnownFleet,
  { guarantee }: Pick<DeploymentSpec, "guarantee">,
): readonly string[] {
  // The remaining nodes recover the cohort after quorum loss, unless the deployment is exclusive.
  const howLong = guarantee === "exclusive" ? "until it is back" : "for some seconds";
  const nodeCount = fleet.alive.size + fleet.suspect.size;
  if (nodeCount === 1) return ["one node: no loss is tolerated"];
  const [only] = voters;
  if (voters.length === 1 && only !== undefined) {
    const name = nodeName(fleet, only);
    const fact = nodeCount === 2 ? "two nodes" : `one voter of ${nodeCount} nodes so far`;
    return [`${fact}: losing ${name} stops changes ${howLong}`];
  }
  const up = voters.filter((node) => fleet.alive.has(node));
  if (up.length - 1 > voters.length / 2) return [];
  const names = up.map((node) => nodeName(fleet, node)).sort();
  return [
    `${up.length} of ${voters.length} voters are up: losing ${names.join(" or ")} stops changes ${howLong}`,
  ];
}
