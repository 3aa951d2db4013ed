/** Checks that the cohorts of deployments, stores and documents have enough voters after the faults end. */
import { votersTarget } from "../../src/core/cohort/voters.ts";
import { formatCohortName } from "../../src/model/storage/store.ts";
import type { World } from "../world/world.ts";

/** Describes a cohort that has fewer live voters than the fleet allows, if there is one. */
export function missingVoters(world: World): string | undefined {
  const wanted = votersTarget(world.live.length, 1);
  for (const member of world.live.flatMap(({ agent }) => agent?.cohorts() ?? [])) {
    if (!member.isLeader || member.state?.status !== "active") continue;
    const { voters } = member.status();
    const live = world.live.filter(({ id }) => voters.includes(id)).length;
    if (live < wanted) return `${formatCohortName(member.record)} has ${live} of ${wanted} voters`;
  }
  return undefined;
}

/** Waits until every cohort has enough voters. Returns the problem if that does not happen. */
export async function awaitVoters(world: World): Promise<readonly string[]> {
  await world.until(() => missingVoters(world) === undefined, 60_000, 200);
  const problem = missingVoters(world);
  return problem === undefined ? [] : [problem];
}
