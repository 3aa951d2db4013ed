/**
 * Queries that ask the fleet's nodes, including those that seem down, whether they know a cohort of a
 * deployment. The queries keep an exclusive deployment from being created twice. core/bootstrap/witnesses.ts
 * evaluates the responses.
 */
import type { WitnessResponse, WitnessResult } from "../../core/bootstrap/witnesses.ts";
import { nearestIds } from "../../core/directory/nearest-nodes.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { checkQuorum, type QuorumCheck, type WitnessQueryPorts } from "../fleet/witnesses/queries.ts";
import type { ReservationStatus } from "../../core/bootstrap/reservation.ts";
import { responseTimeoutMs, type SurveyResponse } from "../fleet/witnesses/survey.ts";
import { isUp, type MemberRecord } from "../../model/fleet/member.ts";
import { nearestOnRing } from "../../model/fleet/ring.ts";
import { forwarded } from "../fleet/directory/forwarder.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { Peers } from "../peers/peers.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { Reservations } from "./reservations.ts";
import { bootstrapDefaults } from "../../core/bootstrap/protocol.ts";

export interface WitnessPorts extends WitnessQueryPorts {
  readonly peers: Peers;
  readonly membership: Pick<Membership, "newcomer">;
  readonly reservations: Pick<Reservations, "statusOf">;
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
function undetermined(deployment: DeploymentId): NamedWitnessResult {
  return { responses: [], missing: [deployment], named: [] };
}

/** Asks whether another cohort has the name of a new one (rule F10). */
export async function queryWitnesses(
  ports: WitnessPorts,
  deployment: DeploymentId,
): Promise<NamedWitnessResult> {
  const { peers, discovery, membership } = ports;
  const nearest = await discovery.nearest(deployment, queriedMax);
  if (nearest === undefined) return undetermined(deployment);
  const queried = discovery.isPartial
    ? await withRemembered(peers, deployment, nearest)
    : nearest.map(({ id }) => id);
  const check = await checkQuorum(ports, deployment, nearest, { others: queried });
  // A dead machine counts for as long as the witness lists have it, whatever the member list says.
  const counted = [...check.listed, ...nearest.filter(isUp)].map(({ id }) => id);
  const ids = [...new Set([...counted, ...respondentsOf(check)])].sort();
  const near = (discovery.isPartial ? nearestOnRing : nearestIds)(deployment, ids, ids.length);
  const result = await resultOf(ports, { deployment }, check, near, nearest);
  const older = result.responses.filter(({ kind }) => kind !== "new").length;
  // New machines that have reached only each other know nothing about the fleet that they joined.
  if (older === 0 && membership.newcomer.expectsOlderMembers) return undetermined(deployment);
  const inRange = queried.filter((node) => check.responses.get(node)?.isNew !== true).length;
  const isInRange = !discovery.isPartial || inRange >= Math.min(queried.length, bootstrapDefaults.witnesses);
  if (isInRange || result.missing !== undefined) return result;
  // New machines have pushed the witnesses out of the lookup's range, so every node must respond.
  const all = await discovery.query(methods.cohortOf, { deployment }).catch(() => undefined);
  if (all === undefined || all.silent > 0 || all.coverage < 1) return undetermined(deployment);
  const responses = all.rows.flatMap(({ member, response: { group } }) =>
    group === undefined ? [] : { node: member.id, kind: "cohort" as const, group },
  );
  return { ...result, responses };
}

/** Stores a new cohort's reservation on the witnesses, and reads their other reservations (rule F12). */
export async function reserveName(
  ports: WitnessPorts,
  { deployment, group, voters }: CohortRecord,
): Promise<NamedWitnessResult> {
  const nearest = await ports.discovery.nearest(deployment, 2 * bootstrapDefaults.witnesses);
  if (nearest === undefined) return undetermined(deployment);
  const check = await checkQuorum(ports, deployment, nearest, { reserve: { group, voters } });
  return resultOf(ports, { deployment, own: group }, check, respondentsOf(check), nearest);
}

function respondentsOf({ responses }: QuorumCheck): readonly NodeId[] {
  return [...responses].flatMap(([id, response]) => (response === undefined ? [] : id));
}

/** Returns the responses of `nodes`. `own` is the cohort that asks.  */
async function resultOf(
  ports: WitnessPorts,
  { deployment, own }: { readonly deployment: DeploymentId; readonly own?: GroupId },
  check: QuorumCheck,
  nodes: readonly NodeId[],
  nearest: readonly MemberRecord[],
): Promise<NamedWitnessResult> {
  const responses = nodes.map((node): WitnessResponse => {
    const response = check.responses.get(node);
    if (response === undefined) return { node, kind: "silent" };
    if (response.group !== undefined) return { node, kind: "cohort", group: response.group };
    return { node, kind: response.isNew === true ? "new" : "none" };
  });
  const rivals = await rivalsIn(ports, [...check.responses.values()], own);
  const missing = check.missing?.length === 0 ? [deployment] : check.missing;
  return {
    responses,
    missing,
    rivals,
    named: [...nearest, ...check.listed, ...silentVotersOf(ports, rivals)],
  };
}

function rivalsIn(
  { reservations }: WitnessPorts,
  responses: readonly (SurveyResponse | undefined)[],
  own?: GroupId,
): Promise<readonly ReservationStatus[]> {
  const all = responses.flatMap((response) => response?.reservations ?? []);
  const rivals = new Map(all.flatMap((one) => (one.group === own ? [] : [[one.group, one]])));
  return Promise.all(rivals.values().map((one) => reservations.statusOf(one)));
}

/**
 * Asks the directory nodes of a name without a record for its reservations. Returns the names of the silent voters
 * that may run such a cohort, whose record has not crossed a partition.
 */
export async function silentVotersOfReserved(
  ports: WitnessPorts,
  deployment: DeploymentId,
  directoryNodes: readonly NodeId[],
): Promise<readonly string[]> {
  const calls = ports.peers.callEach(directoryNodes, methods.cohortOf, { deployment }, responseTimeoutMs);
  const rivals = await rivalsIn(ports, await Promise.all(calls.map((call) => call.catch(() => undefined))));
  return silentVotersOf(ports, rivals)
    .map(({ name }) => name)
    .toSorted();
}

function silentVotersOf(
  { witnessList }: WitnessPorts,
  rivals: readonly ReservationStatus[],
): NamedWitnessResult["named"] {
  const ids = new Set(rivals.flatMap((rival) => (rival.kind === "pending" ? rival.silent : [])));
  return [...ids].map((id) => ({ id, name: witnessList.nameOf(id) }));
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
    ({ group, stopped = [], witnesses = [] }) => group !== undefined || stopped.length + witnesses.length > 0,
  );
  peers.handle(forwarded.witnesses, (_from, key) => {
    const ids = discovery.sample().flatMap(({ id, status }) => (status === "left" ? [] : id));
    return nearestOnRing(key, ids.sort(), bootstrapDefaults.witnesses);
  });
}
