/**
 * The decision whether a replica holds the address. Two replicas run during a drain, during a partition, and
 * while an agent is down. Each announces a priority, and the higher priority wins.
 */
import { plannedRestartMs } from "../../model/fleet/member.ts";
import type { StatusView } from "../../model/views.ts";

/** The time that a predecessor has to yield, and that clients have to learn of the new holder. */
const takeoverMs = 2_500;
/** A replica takes the address after this long without announcements. */
const silenceMs = { majority: 1_500, minority: 2_500 } as const;
/** An agent counts as running if it has responded within this time. */
const agentFreshMs = 5_000;
/** The fleet starts no successor during a planned agent restart. */
const agentGoneMs = plannedRestartMs + 5_000;
export const majorityPriority = 100;
const halfPriority = 50;

export interface HolderState {
  readonly isRouted: boolean;
  readonly isHeld: boolean;
  readonly sinceStartMs: number;
  /** The time since the replica last added the address. */
  readonly sinceTakenMs: number;
  /** The last claim of each other host. A host outside the fleet sends no priority. */
  readonly rivals: readonly { readonly priority: number | undefined; readonly ageMs: number }[];
  /** The time since this machine's agent last responded. */
  readonly sinceAgentMs: number;
  readonly members: StatusView["members"];
}

/** Returns the percentage of the fleet that the replica's node reaches. Every majority counts as 100. */
export function priorityOf({ members, sinceAgentMs }: HolderState): number {
  const { alive, suspect, dead, lost = 0 } = members;
  if (sinceAgentMs >= agentGoneMs) return 1;
  const share = Math.ceil((100 * alive) / (alive + suspect + dead + lost));
  // Without its agent, a holder loses to the other machine of a fleet of two, but not to a minority.
  if (sinceAgentMs >= agentFreshMs) return Math.min(share, halfPriority - 1);
  return share > halfPriority ? majorityPriority : share;
}

export function shouldHold(state: HolderState): boolean {
  const { isHeld, sinceAgentMs } = state;
  // Clouds deliver no announcements, so the holder of a routed address cannot wait for a successor's.
  if (state.isRouted && isHeld) return sinceAgentMs < agentGoneMs;
  const own = priorityOf(state);
  const isMajority = own === majorityPriority;
  const isNew = state.sinceStartMs < takeoverMs;
  const isBeaten = state.rivals.some(
    ({ priority = majorityPriority, ageMs }) =>
      ageMs < silenceMs[isMajority ? "majority" : "minority"] && priority >= own,
  );
  if (isBeaten) return isMajority && isNew;
  // Without its agent, a replica cannot know whether the add-on has been removed.
  return isHeld || isNew || sinceAgentMs < agentFreshMs;
}

/**
 * Returns whether a holder announces the address to clients. A minority does so only after a takeover or a rival's
 * claim, so that a client which reaches both sides of a partition uses the majority.
 */
export function shouldAnnounce({ members, sinceTakenMs, rivals }: HolderState): boolean {
  const isMinority = members.alive + members.suspect < members.dead;
  return !isMinority || sinceTakenMs < takeoverMs || rivals.some(({ ageMs }) => ageMs < takeoverMs);
}
