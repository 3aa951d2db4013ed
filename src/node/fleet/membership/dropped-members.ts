/**
 * Tracking of machines that have been dead for so long that the membership protocol has dropped them. Such a
 * machine may still be running behind a network partition.
 */
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Membership } from "./membership.ts";

export type DroppedMembersSource = Pick<Membership, "allKnownMembers" | "knownNodes" | "listen">;

export class DroppedMembers {
  readonly #membership: DroppedMembersSource;
  /** Known machines that left gracefully, so no agent runs there. */
  #leavers = new Set<NodeId>();

  constructor(membership: DroppedMembersSource) {
    this.#membership = membership;
    membership.listen((event) => {
      if (event.kind === "member-dead") this.#leavers.delete(event.member.id);
      if (event.kind !== "member-left") return;
      const known = new Set(membership.knownNodes().map(({ id }) => id));
      this.#leavers = this.#leavers.intersection(known).add(event.member.id);
    });
  }

  names(): readonly string[] {
    return this.records().map(({ name }) => name);
  }

  records(): readonly MemberRecord[] {
    const listed = new Set(this.#membership.allKnownMembers().map(({ id }) => id));
    return this.#membership.knownNodes().filter(({ id }) => !listed.has(id) && !this.#leavers.has(id));
  }
}
