/**
 * The decision whether the nodes that responded are a quorum for a key (rule E1 in
 * docs/internals/protocols/witnesses.md). Each node has its own witness list, and the lists may differ.
 */
import { idAt, nearestOnRing, positionOf, ringSize } from "../../model/fleet/ring.ts";
import { witnessCount, type Witness } from "../../model/fleet/witness.ts";
import type { NodeId } from "../../model/ids.ts";

export interface Respondent {
  readonly isNew: boolean;
  readonly list: readonly Witness[];
}

/** The responses to one query. A node that is missing here is silent. */
export type Survey = ReadonlyMap<NodeId, Respondent>;

/**
 * Returns the largest set of respondents in which each finds a majority of its own witnesses of the key. The
 * set is empty if there is no quorum. Only respondents whose list passes `agrees` are considered.
 */
export function quorumFor(
  survey: Survey,
  key: string,
  agrees: (list: readonly Witness[]) => boolean = () => true,
): ReadonlySet<NodeId> {
  const voters = [...survey].filter(([, { isNew, list }]) => !isNew && agrees(list));
  const witnesses = new Map(voters.map(([id, { list }]) => [id, witnessesIn(survey, list, key)]));
  for (let size = Infinity; witnesses.size < size;) {
    size = witnesses.size;
    for (const [id, own] of witnesses)
      if (2 * own.filter((one) => witnesses.has(one)).length <= own.length) witnesses.delete(id);
  }
  return new Set(witnesses.keys());
}

/**
 * Returns the silent witnesses that a quorum for the key lacks, or undefined if there is a quorum. If only new
 * machines responded, no listed machine may be silent.
 */
export function missingFor(survey: Survey, key: string): readonly NodeId[] | undefined {
  if (quorumFor(survey, key).size > 0) return undefined;
  const older = [...survey.values()].filter(({ isNew }) => !isNew);
  const lists = (older.length > 0 ? older : [...survey.values()]).map(({ list }) => list);
  const silent = new Set(lists.flatMap((list) => witnessesIn(survey, list, key)));
  const missing = nearestOnRing(key, [...silent.difference(survey)].sort(), witnessCount);
  return older.length === 0 && missing.length === 0 ? undefined : missing;
}

/** Returns one key for each set of witnesses that adding or removing the machine would change. */
export function keysAround(survey: Survey, id: NodeId): readonly string[] {
  const ring = [...new Set([...survey.values()].flatMap(({ list }) => counted(survey, list)))].sort();
  if (ring.length <= witnessCount) return [id];
  const at = (index: number): bigint => positionOf(ring.at(index % ring.length) ?? id);
  const last = ring.filter((one) => one < id).length;
  const sets = ring.includes(id) ? witnessCount : witnessCount + 1;
  return Array.from({ length: sets }, (_, back) => {
    const first = last - back;
    const width = (at(first + witnessCount - 1) - at(first) + ringSize) % ringSize;
    return idAt(at(first) + width / 2n);
  });
}

/** Returns whether a new machine may become a witness (E4). Silent new machines have no say in that. */
export function mayAdmit(survey: Survey, id: NodeId): boolean {
  const older: Survey = new Map(
    [...survey].map(([node, one]) => [
      node,
      { ...one, list: one.list.filter(({ state }) => state !== "new") },
    ]),
  );
  return keysAround(older, id).every((key) => missingFor(older, key) === undefined);
}

function witnessesIn(survey: Survey, list: readonly Witness[], key: string): readonly NodeId[] {
  return nearestOnRing(key, counted(survey, list).sort(), witnessCount);
}

/** Takes the worse case for each entry that is not a `member`: it counts only if it is silent. */
function counted(survey: Survey, list: readonly Witness[]): NodeId[] {
  return list.flatMap(({ id, state }) => {
    const respondent = survey.get(id);
    return respondent === undefined || (state === "member" && !respondent.isNew) ? id : [];
  });
}
