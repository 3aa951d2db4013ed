/**
 * Asks the fleet's machines, whether up or not, which cohort of a deployment they know.
 * core/bootstrap/witnesses.ts evaluates the responses.
 */
import { nearestIds } from "../../core/directory/nearest-nodes.ts";
import type { WitnessResponse } from "../../core/bootstrap/witnesses.ts";
import type { DeploymentId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Peers } from "../peers/peers.ts";

export interface WitnessPorts {
  readonly peers: Peers;
  readonly membership: { allKnownMembers(): readonly MemberRecord[] };
}

const responseTimeoutMs = 400;
/**
 * Maximum number of nodes to query. It is large enough to include some older machines even after many were
 * added at once.
 */
const queriedMax = 256;

/** Returns one result per queried node, the nearest node first. */
export async function queryWitnesses(
  { peers, membership }: WitnessPorts,
  deployment: DeploymentId,
): Promise<readonly WitnessResponse[]> {
  const members = membership.allKnownMembers().filter(({ status }) => status !== "left");
  const queried = nearestIds(deployment, members.map(({ id }) => id).toSorted(), queriedMax);
  const testimonies = queried.map(async (node): Promise<WitnessResponse> => {
    try {
      const { group, isNew } = await peers.call(node, methods.cohortOf, { deployment }, responseTimeoutMs);
      if (group !== undefined) return { node, kind: "cohort", group };
      return { node, kind: isNew === true ? "new" : "none" };
    } catch {
      return { node, kind: "silent" };
    }
  });
  return Promise.all(testimonies);
}
