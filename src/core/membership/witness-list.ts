/**
 * The changes to a node's witness list: its neighbours on the ring that count for a quorum, however long they
 * have been dead. Rules E2 to E6 are in docs/internals/protocols/witnesses.md.
 */
import { isUp, type MemberRecord } from "../../model/fleet/member.ts";
import { byId } from "../../model/fleet/ring.ts";
import { witnessCount, type Witness } from "../../model/fleet/witness.ts";
import type { NodeId } from "../../model/ids.ts";
import { keysAround, quorumFor, type Survey } from "./witness-quorum.ts";

/** The number of members on each side of the ring. The spare one covers the time after a removal. */
export const reach = witnessCount + 1;
/** Retiring one of three members would tolerate no further failure, and would delay that member's return. */
const membersMin = 3;

export interface ListOwner {
  readonly id: NodeId;
  /** True while the owner's own list does not count, so that it can copy entries without a quorum. */
  readonly isNew: boolean;
}

/** Returns the first list of a node that was a member before it had a list (E7). */
export function firstList(self: NodeId, members: readonly MemberRecord[]): readonly Witness[] {
  const isNew = ({ id, meta }: MemberRecord): boolean =>
    id !== self && (meta.isNew ?? meta.life === undefined);
  return trimmed(
    self,
    members.map((one) => ({ id: one.id, name: one.name, state: isNew(one) && isUp(one) ? "new" : "member" })),
  );
}

/** Returns the list with the machines that gossip has shown. Gossip never removes an entry. */
export function withSeen(
  owner: ListOwner,
  list: readonly Witness[],
  seen: readonly MemberRecord[],
): readonly Witness[] {
  const next = new Map(list.map((entry) => [entry.id, entry]));
  for (const { id, name, meta } of seen) {
    const before = next.get(id)?.state;
    const older = owner.isNew || before === "new" ? "member" : (before ?? "entering");
    if (id === owner.id) next.set(id, { id, name, state: "member" });
    // An agent's first gossip has neither `life` nor `isNew`.
    else if (meta.life !== undefined)
      next.set(id, { id, name, state: meta.isNew ? (before ?? "new") : older });
  }
  return trimmed(owner.id, [...next.values()]);
}

/** Returns whether a survey could change the list. `dead` has the machines that may be retired by now. */
export function isUnsettled(list: readonly Witness[], dead: ReadonlySet<NodeId>): boolean {
  return list.some(
    (entry) =>
      entry.state === "entering" ||
      entry.state === "retiring" ||
      (dead.has(entry.id) && isSpare(list, entry)),
  );
}

/** Returns the list after a survey of the owner's neighbours. */
export function afterSurvey(
  owner: ListOwner,
  list: readonly Witness[],
  survey: Survey,
  dead: ReadonlySet<NodeId>,
): readonly Witness[] {
  const next = withInherited(owner, list, survey).flatMap((entry): Witness | [] => {
    const { id, state } = entry;
    const hasQuorum = (agrees: (theirs: Witness["state"] | undefined) => boolean): boolean =>
      keysAround(survey, id).every(
        (key) => quorumFor(survey, key, (theirs) => agrees(stateIn(theirs, id))).size > 0,
      );
    if (survey.has(id)) {
      if (state === "retiring") return { ...entry, state: "entering" };
      const isConfirmed = state === "entering" && hasQuorum((one) => one !== undefined && one !== "retiring");
      return isConfirmed ? { ...entry, state: "member" } : entry;
    }
    if (hasQuorum((one) => one === undefined || one === "retiring")) return [];
    const isDue = dead.has(id) && isSpare(list, entry) && hasQuorum(() => true);
    return isDue ? { ...entry, state: "retiring" } : entry;
  });
  return trimmed(owner.id, next);
}

/** Adds the members that the neighbours list, which the owner may never have met. */
function withInherited(owner: ListOwner, list: readonly Witness[], survey: Survey): readonly Witness[] {
  const offered = [...survey]
    .filter(([id]) => owner.isNew || stateIn(list, id) === "member")
    .flatMap(([, respondent]) => respondent.list.filter(({ state }) => state === "member"))
    .map((entry): Witness => (owner.isNew ? entry : { ...entry, state: "entering" }));
  return trimmed(owner.id, [...new Map([...offered, ...list].map((one) => [one.id, one])).values()]);
}

function isSpare(list: readonly Witness[], { state }: Witness): boolean {
  return state !== "member" || list.filter((one) => one.state === "member").length > membersMin;
}

function stateIn(list: readonly Witness[], id: NodeId): Witness["state"] | undefined {
  return list.find((entry) => entry.id === id)?.state;
}

/**
 * Keeps the entries up to the `reach`-th member on each side, and at most `reach` of each other state. Only a
 * member can displace a member, so machines that join a minority evict nothing (E6).
 */
function trimmed(self: NodeId, entries: readonly Witness[]): readonly Witness[] {
  const kept = new Set(entries.filter(({ id }) => id === self));
  const ring = clockwise(self, entries);
  for (const side of [ring, ring.toReversed()]) {
    const counts = { member: 0, new: 0, entering: 0, retiring: 0 };
    for (const entry of side) if (counts.member < reach && ++counts[entry.state] <= reach) kept.add(entry);
  }
  return [...kept].sort(byId);
}

/** Returns the others in the order of the ring, starting after `self`. */
export function clockwise<Node extends { readonly id: NodeId }>(
  self: NodeId,
  nodes: readonly Node[],
): Node[] {
  const sorted = nodes.toSorted(byId);
  return [...sorted.filter(({ id }) => id > self), ...sorted.filter(({ id }) => id < self)];
}
