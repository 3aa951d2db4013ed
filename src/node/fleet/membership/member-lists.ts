/** The member lists that other modules read. Each is built on demand, and reused until membership changes. */
import type { MembershipMachine } from "../../../core/membership/machine.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { byId } from "../../../model/fleet/ring.ts";
import type { NodeId } from "../../../model/ids.ts";
import { memoize } from "./memoize.ts";
import type { Outdated } from "./outdated.ts";
import { withUniqueNames } from "./unique-names.ts";

export interface MemberListsPorts {
  readonly machine: MembershipMachine;
  readonly outdated: Outdated;
  /** Members known only from an earlier agent run or, on a new machine, from a peer's cache. */
  readonly remembered: ReadonlyMap<NodeId, MemberRecord>;
  /** Returns the status of these members, or undefined once they are forgotten. */
  readonly rememberedStatus: () => "suspect" | "dead" | undefined;
}

type List = () => readonly MemberRecord[];
export type MemberLists = Readonly<Record<"members" | "known" | "leafSet", List>>;

export function memberLists(ports: MemberListsPorts): MemberLists {
  const { machine, outdated, remembered, rememberedStatus } = ports;
  const list = (build: List): List =>
    memoize(() => [machine.version, machine.self, remembered.size, rememberedStatus()], build);
  // Silence proves nothing about a far member, unless a subscription checks on that member.
  const isAwaited = (id: NodeId): boolean =>
    machine.isPending(id) && (rememberedStatus() === "suspect" || !machine.isUnsubscribed(id));
  const cachedOnly = (status: "suspect" | "dead" | undefined): MemberRecord[] =>
    [...remembered.values()]
      .filter(({ id }) => machine.member(id) === undefined && (machine.covers(id) || isAwaited(id)))
      .flatMap((member) => (status === undefined ? [] : { ...member, status }));
  const gossiped = list(() => outdated.allCounted(machine.members()));
  const members = list(() => withUniqueNames(gossiped()));
  const known = list(() =>
    remembered.size === 0 ? members() : withUniqueNames([...gossiped(), ...cachedOnly(rememberedStatus())]),
  );
  const leafSet = list(() => {
    const cached = cachedOnly(rememberedStatus() && "dead").filter(({ id }) => machine.covers(id));
    return [...machine.leafSet(), ...cached].sort(byId);
  });
  return { members, known, leafSet };
}
