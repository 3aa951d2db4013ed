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

/**
 * Returns how many live voters a store lacks, either for a quorum or for the number that the fleet allows.
 * A dead voter that no node could replace does not count while the quorum holds.
 */
export function countMissingVoters(
  voters: readonly NodeId[],
  isUp: (node: NodeId) => boolean,
  nodeCount: number,
): number {
  const needed = Math.max(votersTarget(nodeCount, 0), Math.floor(voters.length / 2) + 1);
  return Math.max(0, needed - voters.filter(isUp).length);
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
 *
 * A drained node is the last choice, but it votes if the cohort would otherwise have fewer than three voters.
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
  const gone = [...dead, ...voters.filter((node) => isLeavingFleet(fleet, node))];
  const nodes = [...fleet.alive.keys(), ...fleet.suspect.keys()].filter((id) => !isLeavingFleet(fleet, id));
  const undrainedCount = nodes.filter((node) => !isDrained(fleet, node)).length;
  const target = Math.max(votersTarget(undrainedCount, state.spec.replicas), votersTarget(nodes.length, 1));
  // The count is even after a demotion.
  const oddCount = voters.length % 2 === 0 ? voters.length + 1 : voters.length;
  const vacancies = Math.max(target, oddCount) - (voters.length - gone.length);
  const drained = voters.filter((node) => isDrained(fleet, node));
  // With two nodes, the second keeps a copy of the log as a learner.
  const required = Math.max(vacancies, nodes.length === 2 && voters.length === 1 ? 1 : 0);
  const wanted = chooseLearners(situation, required, vacancies + drained.length);
  const lostLearners = learners.filter(isLost);
  const newcomers = wanted.filter((node) => !learners.includes(node));
  if (newcomers.length > 0) return { addLearners: newcomers, promote: [], remove: lostLearners };
  const idle = learners.filter((node) => !isLost(node) && !wanted.includes(node));
  if (idle.length > 0) return { addLearners: [], promote: [], remove: [...lostLearners, ...idle] };
  const spareCount = wanted.filter((node) => !isDrained(fleet, node)).length - vacancies;
  const replaced = drained.slice(0, Math.max(0, spareCount));
  const going = [...gone, ...replaced];
  const primary = nodes.length === 2 && going.length === 0 ? primaryToFollow(situation) : undefined;
  if (primary !== undefined) return { addLearners: [], promote: [primary], remove: voters };
  if (wanted.length > 0) return promotion(situation, going, vacancies + replaced.length);
  const hasLeft = (node: NodeId): boolean =>
    fleet.dead.get(node)?.hasLeft === true || isLeavingFleet(fleet, node);
  if (voters.some(hasLeft)) return shrinking(situation, target);
  return drained.length > 0 ? shrinking(situation, Math.max(target, 3)) : undefined;
}

function isDrained(fleet: KnownFleet, node: NodeId): boolean {
  return fleet.alive.get(node)?.isDraining === true;
}

function isLeavingFleet(fleet: KnownFleet, node: NodeId): boolean {
  return fleet.alive.get(node)?.isLeaving === true && !isDrained(fleet, node);
}

/**
 * Returns up to `desired` nodes that should be learners, and prefers those that already are. Drained nodes
 * are chosen only to reach the `required` number.
 */
function chooseLearners(situation: VoterSituation, required: number, desired: number): readonly NodeId[] {
  const { learners, fleet, isLost } = situation;
  const count = Math.max(required, desired);
  if (count === 0) return [];
  const nodes = [...learners, ...candidatesOf(situation)].filter(
    (node) => !isLost(node) && !isLeavingFleet(fleet, node),
  );
  const undrained = nodes.filter((node) => !isDrained(fleet, node)).slice(0, count);
  const drained = nodes.filter((node) => isDrained(fleet, node));
  return [...undrained, ...drained.slice(0, Math.max(0, required - undrained.length))];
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
 * Reduces the number of voters after the fleet was shrunk on purpose, or from five to three during a drain. A
 * voter that will never return must not count toward the quorum, or the next failure would stop the group.
 * Only caught-up voters stay, so that no log entry exists only on the removed voters.
 */
function shrinking(
  { state, voters, fleet, caughtUp }: VoterSituation,
  target: number,
): VoterChange | undefined {
  if (target >= voters.length) return undefined;
  const staying = voters
    .filter((node) => fleet.alive.has(node) && !isLeavingFleet(fleet, node) && caughtUp.has(node))
    .toSorted(
      (a, b) =>
        Number(isDrained(fleet, a)) - Number(isDrained(fleet, b)) ||
        Number(b === state.steward) - Number(a === state.steward) ||
        (a < b ? -1 : 1),
    )
    .slice(0, target);
  if (staying.length < target) return undefined;
  return { addLearners: [], promote: [], remove: voters.filter((node) => !staying.includes(node)) };
}

/**
 * Returns the voters that can succeed a leaving or drained leader, sorted by ID. Empty for any other leader.
 * A drained voter succeeds only a leaving leader that has no other successor.
 */
export function successorsOf(
  leader: NodeId,
  voters: readonly NodeId[],
  fleet: KnownFleet,
): readonly NodeId[] {
  if (fleet.alive.get(leader)?.isLeaving !== true) return [];
  const staying = voters.filter((node) => fleet.alive.has(node) && !isLeavingFleet(fleet, node)).toSorted();
  const undrained = staying.filter((node) => !isDrained(fleet, node));
  return undrained.length > 0 || isDrained(fleet, leader) ? undrained : staying;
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
  const outside = [...fleet.alive.values()].filter((node) => !inGroup.has(node.id));
  if (outside.length === 0) return [];
  const protocol = protocolOfState(state);
  return outside
    .filter((node) => supportsProtocol(node, protocol))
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
  const hasLost = fleet.dead
    .values()
    .some(({ hasLeft, isForgotten }) => hasLeft !== true && isForgotten !== true);
  if (nodeCount === 1)
    return [
      hasLost ? "only one node responds: no further loss is tolerated" : "one node: no loss is tolerated",
    ];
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
