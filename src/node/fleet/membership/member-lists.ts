/** The member lists that other modules read. Each is built on demand, and reused until membership changes. */
import type { MembershipMachine } from "../../../core/membership/machine.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { memoize } from "./memoize.ts";
import type { Outdated } from "./outdated.ts";
import { withUniqueNames } from "./unique-names.ts";

export interface MemberListsPorts {
  readonly machine: MembershipMachine;
  readonly outdated: Outdated;
  /** Members known only from an earlier agent run. After the start, the map only shrinks. */
  readonly remembered: ReadonlyMap<NodeId, MemberRecord>;
  /** Returns the status of these members, or undefined once they are forgotten. */
  readonly rememberedStatus: () => "suspect" | "dead" | undefined;
}

export interface MemberList {
  readonly all: readonly MemberRecord[];
  readonly byId: ReadonlyMap<NodeId, MemberRecord>;
}

export type MemberLists = Readonly<Record<"members" | "known" | "leafSet", () => MemberList>>;

export function memberLists({
  machine,
  outdated,
  remembered,
  rememberedStatus,
}: MemberListsPorts): MemberLists {
  const list = (build: () => readonly MemberRecord[]): (() => MemberList) =>
    memoize(
      () => [machine.version, machine.self, remembered.size, rememberedStatus()],
      () => {
        const all = build();
        return { all, byId: new Map(all.map((member) => [member.id, member])) };
      },
    );
  const cachedOnly = (status: "suspect" | "dead" | undefined): MemberRecord[] =>
    [...remembered.values()]
      .filter(({ id }) => machine.member(id) === undefined && (machine.covers(id) || machine.isPending(id)))
      .flatMap((member) => (status === undefined ? [] : { ...member, status }));
  return {
    members: list(() => withUniqueNames(outdated.allCounted(machine.members()))),
    known: list(() =>
      withUniqueNames([...outdated.allCounted(machine.members()), ...cachedOnly(rememberedStatus())]),
    ),
    leafSet: list(() =>
      [
        ...machine.leafSet(),
        ...cachedOnly(rememberedStatus() && "dead").filter(({ id }) => machine.covers(id)),
      ].sort((a, b) => (a.id < b.id ? -1 : 1)),
    ),
  };
}
