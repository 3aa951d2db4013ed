/**
 * Routing of a read that falls back to a member's copy. A node that can reach the cohort's voters waits for
 * their leader, so that only a node without a quorum returns old state.
 */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { mayRespond } from "../views/deployment-views.ts";
import { callLeader, type Call, type Routed, type UserRoutePorts } from "./leader-route.ts";

/** Outlasts the detection of a stalled disk and the election that follows. */
const patienceMs = 8_000;
const searchPollMs = 20;

/** Waits while a starting node looks for its fleet. Until then, its lookups find only its own old records. */
export async function awaitFleet(ports: {
  readonly clock: Clock;
  readonly isSearching: () => boolean;
}): Promise<void> {
  const end = ports.clock.now() + patienceMs;
  while (ports.isSearching() && ports.clock.now() < end) await pause(ports.clock, searchPollMs);
}

/** Like `callLeader`, but gives up as soon as no majority of the voters may respond. */
export async function callLeaderPatiently<T>(
  ports: UserRoutePorts,
  { group, voters }: Pick<CohortRecord, "group" | "voters">,
  send: Call<T>,
): Promise<Routed<T> | undefined> {
  const live = () => voters.filter((node) => mayRespond(ports.view, node));
  const hasQuorum = (): boolean => 2 * live().length > voters.length;
  if (!hasQuorum()) return undefined;
  const route = { group, voters: live() };
  return callLeader(ports, route, ports.clock.now(), send, () => (hasQuorum() ? patienceMs : 0));
}
