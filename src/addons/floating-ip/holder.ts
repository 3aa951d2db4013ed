/**
 * The decision whether a replica holds the address. Two replicas run during a drain, after a partition, and
 * while an agent is down. A new replica always takes the address, and a replica that receives another's
 * announcement gives the address up.
 */
import { plannedRestartMs } from "../../model/fleet/member.ts";
import type { StatusView } from "../../model/views.ts";

/** A new replica ignores announcements for this long, which gives its predecessor time to yield. */
const takeoverMs = 2_500;
/** A replica that has yielded takes the address back after this long without announcements. */
const silenceMs = 1_500;
/** An agent counts as running if it has responded within this time. */
const agentFreshMs = 2_500;
/**
 * Clouds deliver no announcements, so a routed address is dropped after this long without an agent. The fleet
 * starts no successor during a planned agent restart.
 */
const agentGoneMs = plannedRestartMs + 5_000;

export interface HolderState {
  readonly isRouted: boolean;
  readonly isHeld: boolean;
  readonly sinceStartMs: number;
  /** The time since another host last announced the address. */
  readonly sinceAnnouncementMs: number;
  /** The time since this machine's agent last responded. */
  readonly sinceAgentMs: number;
}

export function shouldHold(state: HolderState): boolean {
  if (state.isRouted) return state.sinceAgentMs < agentGoneMs;
  if (state.sinceStartMs < takeoverMs) return true;
  if (state.sinceAnnouncementMs < silenceMs) return false;
  // Without its agent, a replica cannot know whether the add-on has been removed.
  return state.isHeld || state.sinceAgentMs < agentFreshMs;
}

export interface AnnouncerState {
  readonly sinceStartMs: number;
  readonly isIsolated: boolean;
  /** Whether the replica has given up the address during this isolation. */
  readonly hasYielded: boolean;
}

/** Returns whether a node reaches no other node, while enough others exist to form a majority. */
export function isIsolated({ alive, suspect, dead }: StatusView["members"]): boolean {
  return alive + suspect < 2 && dead >= 2;
}

/**
 * Returns whether a replica that holds the address announces it. An isolated replica is silent after its takeover,
 * so that a client which reaches both sides of a partition uses the majority. A replica that has yielded and
 * taken the address back keeps announcing, because two isolated replicas would otherwise alternate.
 */
export function shouldAnnounce(state: AnnouncerState): boolean {
  return !state.isIsolated || state.hasYielded || state.sinceStartMs < takeoverMs;
}
