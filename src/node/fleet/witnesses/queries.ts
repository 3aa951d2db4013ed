/** The questions that other modules ask about witnesses. */
import { missingFor, quorumFor, type Survey } from "../../../core/membership/witness-quorum.ts";
import { isUp, type MemberRecord } from "../../../model/fleet/member.ts";
import { nearestOnRing } from "../../../model/fleet/ring.ts";
import { witnessCount, type Reservation, type Witness } from "../../../model/fleet/witness.ts";
import type { NodeId } from "../../../model/ids.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { WitnessSurvey } from "./survey.ts";
import type { WitnessList } from "./witness-list.ts";

export interface WitnessQueryPorts {
  readonly peers: Pick<Peers, "self">;
  readonly discovery: Discovery;
  readonly witnessList: Pick<WitnessList, "absent" | "assumed" | "nameOf" | "survey">;
}

export interface QuorumCheck {
  readonly responses: WitnessSurvey["responses"];
  /** The silent witnesses that the quorum lacks. Undefined if there is a quorum. */
  readonly missing: readonly NodeId[] | undefined;
  /** The machines that the quorum lists, or that any respondent lists if there is no quorum. */
  readonly listed: readonly Witness[];
}

export interface QuorumOptions {
  /** Further nodes to ask. */
  readonly others?: readonly NodeId[];
  /** Each node that responds has stored this reservation. */
  readonly reserve?: Reservation;
}

/** Checks for a quorum of a key's witnesses. `nearest` comes from a lookup. */
export async function checkQuorum(
  { peers, discovery, witnessList }: WitnessQueryPorts,
  key: string,
  nearest: readonly MemberRecord[],
  { others = [], reserve }: QuorumOptions = {},
): Promise<QuorumCheck> {
  const survey = witnessList.survey(key, reserve);
  const around = (nodes: readonly { readonly id: NodeId }[]): readonly NodeId[] =>
    nearestOnRing(key, [...new Set(nodes.map(({ id }) => id))].sort(), 2 * witnessCount);
  const known = [...nearest, ...discovery.sample()];
  await survey.ask([...others, peers.self, ...around(known.filter(isUp))]);
  // New machines may have pushed the witnesses out of the range of a lookup.
  const dead = new Set(known.flatMap((member) => (isUp(member) ? [] : member.id)));
  const members = survey.listed().filter(({ state }) => state === "member");
  await survey.ask(around(members).filter((id) => !dead.has(id)));
  const assumed = witnessList.assumed(known);
  if (missingFor(survey.result(assumed, discovery.isOff), key) !== undefined)
    await survey.ask(
      survey.listed().flatMap(({ id, state }) => (state === "member" || dead.has(id) ? [] : id)),
    );
  const result = survey.result(assumed, discovery.isOff);
  const listed = listedBy(result, quorumFor(result, key));
  return { responses: survey.responses, missing: missingFor(result, key), listed };
}

/** Returns whether this node reaches a quorum of the key's witnesses. */
export async function hasQuorum(ports: WitnessQueryPorts, key: string): Promise<boolean> {
  const nearest = await ports.discovery.nearest(key, 2 * witnessCount);
  return nearest !== undefined && (await checkQuorum(ports, key, nearest)).missing === undefined;
}

/** Returns the dead machines that any reachable node still lists as a witness. Asks the whole fleet. */
export async function absentWitnesses(ports: WitnessQueryPorts): Promise<readonly Witness[]> {
  const request = { deployment: ports.peers.self, witnesses: "absent" } as const;
  const { rows } = await ports.discovery.query(methods.cohortOf, request);
  const all = [...ports.witnessList.absent(), ...rows.flatMap(({ response }) => response.witnesses ?? [])];
  return [...new Map(all.map((one) => [one.id, one])).values()];
}

function listedBy(survey: Survey, quorum: ReadonlySet<NodeId>): readonly Witness[] {
  const entries = [...survey].flatMap(([id, { list }]) => (quorum.size === 0 || quorum.has(id) ? list : []));
  return [...new Map(entries.map((one) => [one.id, one])).values()];
}
