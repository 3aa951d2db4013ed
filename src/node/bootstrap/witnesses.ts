/**
 * Queries that ask the fleet's nodes, including those that seem down, whether they know a cohort of a
 * deployment. The queries keep an exclusive deployment from being created twice. core/bootstrap/witnesses.ts
 * evaluates the responses.
 */
import type { WitnessResponse, WitnessResult } from "../../core/bootstrap/witnesses.ts";
import { nearestIds } from "../../core/directory/nearest-nodes.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { checkQuorum, type WitnessQueryPorts } from "../fleet/witnesses/queries.ts";
import { responseTimeoutMs } from "../fleet/witnesses/survey.ts";
import { isUp, type MemberRecord } from "../../model/fleet/member.ts";
import { nearestOnRing } from "../../model/fleet/ring.ts";
import { forwarded } from "../fleet/directory/forwarder.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { Peers } from "../peers/peers.ts";
import { bootstrapDefaults } from "../../core/bootstrap/protocol.ts";

export interface WitnessPorts extends WitnessQueryPorts {
  readonly peers: Peers;
  readonly membership: Pick<Membership, "newcomer">;
}

/**
 * Maximum number of nodes to query. A newly joined machine cannot rule out that a deployment exists, so the
 * number is large enough to include older machines even after many were added.
 */
const queriedMax = 256;

export interface NamedWitnessResult extends WitnessResult {
  /** The machines that the responses may name, including those that the member list has dropped. */
  readonly named: readonly { readonly id: NodeId; readonly name: string }[];
}

/** If the witnesses cannot be determined, the deployment's ID stands for them as a silent node. */
export async function queryWitnesses(
  ports: WitnessPorts,
  deployment: DeploymentId,
): Promise<NamedWitnessResult> {
  const { peers, discovery, membership } = ports;
  const nearest = await discovery.nearest(deployment, queriedMax);
  const undetermined = { responses: [], missing: [deployment], named: [] };
  if (nearest === undefined) return undetermined;
  const queried = discovery.isPartial
    ? await withRemembered(peers, deployment, nearest)
    : nearest.map(({ id }) => id);
  const check = await checkQuorum(ports, deployment, nearest, queried);
  // A dead machine counts for as long as the witness lists have it, whatever the member list says.
  const counted = [...check.listed, ...nearest.filter(isUp)].map(({ id }) => id);
  const responded = [...check.responses].flatMap(([id, response]) => (response === undefined ? [] : id));
  const ids = [...new Set([...counted, ...responded])].sort();
  const near = (discovery.isPartial ? nearestOnRing : nearestIds)(deployment, ids, ids.length).map(
    (node): WitnessResponse => {
      const response = check.responses.get(node);
      if (response === undefined) return { node, kind: "silent" };
      if (response.group !== undefined) return { node, kind: "cohort", group: response.group };
      return { node, kind: response.isNew === true ? "new" : "none" };
    },
  );
  const missing = check.missing?.length === 0 ? undetermined.missing : check.missing;
  const result = { responses: near, missing, named: [...nearest, ...check.listed] };
  const older = near.filter(({ kind }) => kind !== "new").length;
  // New machines that have reached only each other know nothing about the fleet that they joined.
  if (older === 0 && membership.newcomer.expectsOlderMembers) return undetermined;
  const inRange = queried.filter((node) => check.responses.get(node)?.isNew !== true).length;
  const isInRange = !discovery.isPartial || inRange >= Math.min(queried.length, bootstrapDefaults.witnesses);
  if (isInRange || missing !== undefined) return result;
  // New machines have pushed the witnesses out of the lookup's range, so every node must respond.
  const all = await discovery.query(methods.cohortOf, { deployment }).catch(() => undefined);
  if (all === undefined || all.silent > 0 || all.coverage < 1) return undetermined;
  const responses = all.rows.flatMap(({ member, response: { group } }) =>
    group === undefined ? [] : { node: member.id, kind: "cohort" as const, group },
  );
  return { responses, named: [] };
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
  discovery.serve(
    methods.cohortOf,
    ({ group, witnesses = [] }) => group !== undefined || witnesses.length > 0,
  );
  peers.handle(forwarded.witnesses, (_from, key) => {
    const ids = discovery.sample().flatMap(({ id, status }) => (status === "left" ? [] : id));
    return nearestOnRing(key, ids.sort(), bootstrapDefaults.witnesses);
  });
}
