/**
 * Queries that ask the fleet's nodes, including those that seem down, whether they know a cohort of a
 * deployment. The queries keep an exclusive deployment from being created twice. core/bootstrap/witnesses.ts
 * evaluates the responses.
 */
import type { WitnessResponse } from "../../core/bootstrap/witnesses.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import { isUp, type MemberRecord } from "../../model/fleet/member.ts";
import { nearestOnRing } from "../../model/fleet/ring.ts";
import { forwarded } from "../fleet/directory/forwarder.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { Peers } from "../peers/peers.ts";
import { bootstrapDefaults } from "../../core/bootstrap/protocol.ts";

export interface WitnessPorts {
  readonly peers: Peers;
  readonly discovery: Discovery;
  readonly membership: Pick<Membership, "newcomer">;
}

const responseTimeoutMs = 400;
/**
 * Maximum number of nodes to query. A newly joined machine cannot rule out that a deployment exists, so the
 * number is large enough to include older machines even after many were added.
 */
export const queriedMax = 256;

/**
 * Returns one result per queried node, sorted by the distance of the node's ID from the deployment's ID. If
 * the witnesses cannot be determined, the deployment's ID stands for them as a silent node.
 */
export async function queryWitnesses(
  { peers, discovery, membership }: WitnessPorts,
  deployment: DeploymentId,
): Promise<readonly WitnessResponse[]> {
  const nearest = await discovery.nearest(deployment, queriedMax);
  const undetermined = [{ node: deployment, kind: "silent" }] as const;
  if (nearest === undefined) return undetermined;
  const queried = discovery.isPartial
    ? await withRemembered(peers, deployment, nearest)
    : nearest.map(({ id }) => id);
  const responses = queried.map(async (node): Promise<WitnessResponse> => {
    try {
      const { group, isNew } = await peers.call(node, methods.cohortOf, { deployment }, responseTimeoutMs);
      if (group !== undefined) return { node, kind: "cohort", group };
      return { node, kind: isNew === true ? "new" : "none" };
    } catch {
      return { node, kind: "silent" };
    }
  });
  const near = await Promise.all(responses);
  const older = near.filter(({ kind }) => kind !== "new").length;
  // New machines that have reached only each other know nothing about the fleet that they joined.
  if (older === 0 && membership.newcomer.expectsOlderMembers) return undetermined;
  if (!discovery.isPartial || older >= Math.min(near.length, bootstrapDefaults.witnesses)) return near;
  // New machines have pushed the witnesses out of the lookup's range, so every node must respond.
  const all = await discovery.query(methods.cohortOf, { deployment }).catch(() => undefined);
  if (all === undefined || all.silent > 0 || all.coverage < 1) return undetermined;
  return all.rows.flatMap(({ member, response: { group } }) =>
    group === undefined ? [] : { node: member.id, kind: "cohort" as const, group },
  );
}

/** Adds the witnesses that the nearest nodes remember. A node that joined during a partition may not know them. */
async function withRemembered(
  peers: Peers,
  key: string,
  nearest: readonly MemberRecord[],
): Promise<readonly NodeId[]> {
  const calls = peers.callEach(
    nearest.filter(isUp).map(({ id }) => id),
    forwarded.witnesses,
    key,
    responseTimeoutMs,
  );
  const remembered = await Promise.all(calls.map((call) => call.catch(() => [])));
  return nearestOnRing(
    key,
    [...new Set([...nearest.map(({ id }) => id), ...remembered.flat()])].sort(),
    queriedMax,
  );
}

export function serveWitnesses({ peers, discovery }: WitnessPorts): void {
  discovery.serve(methods.cohortOf, ({ group }) => group !== undefined);
  peers.handle(forwarded.witnesses, (_from, key) => {
    const ids = discovery.sample().flatMap(({ id, status }) => (status === "left" ? [] : id));
    return nearestOnRing(key, ids.sort(), bootstrapDefaults.witnesses);
  });
}
