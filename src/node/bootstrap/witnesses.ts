/**
 * Queries that ask the fleet's nodes, including those that seem down, whether they know a cohort of a
 * deployment. The queries keep an exclusive deployment from being created twice. core/bootstrap/witnesses.ts
 * evaluates the responses.
 */
import type { WitnessResponse } from "../../core/bootstrap/witnesses.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { unreachableDirectory } from "../fleet/directory/forwarder.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";

export interface WitnessPorts {
  readonly peers: Peers;
  readonly discovery: Discovery;
}

const responseTimeoutMs = 400;
/**
 * Maximum number of nodes to query. A newly joined machine cannot rule out that a deployment exists, so the
 * number is large enough to include older machines even after many were added.
 */
const queriedMax = 256;

/** Returns one result per queried node, sorted by the distance of the node's ID from the deployment's ID. Rejects if the lookup fails. */
export async function queryWitnesses(
  { peers, discovery }: WitnessPorts,
  deployment: DeploymentId,
): Promise<readonly WitnessResponse[]> {
  const queried = await discovery.nearest(deployment, queriedMax);
  if (queried === undefined) throw unreachableDirectory();
  const responses = queried.map(async ({ id: node }): Promise<WitnessResponse> => {
    try {
      const { group, isNew } = await peers.call(node, methods.cohortOf, { deployment }, responseTimeoutMs);
      if (group !== undefined) return { node, kind: "cohort", group };
      return { node, kind: isNew === true ? "new" : "none" };
    } catch {
      return { node, kind: "silent" };
    }
  });
  return Promise.all(responses);
}
