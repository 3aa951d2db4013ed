/**
 * Confirmed delivery of a leader's last wake-up (invariant Q5 in docs/internals/protocols/consensus.md). A quiesced
 * follower watches only its leader's node. If it misses the messages that remove it or end the group, nothing else
 * ever tells it so.
 */
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { methods, wakeGroupsMax } from "../../../wire/rpc/methods.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import type { Peers } from "../../peers/peers.ts";
import type { CohortMembers } from "../cohort-members.ts";

export interface WakeNoticesPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly membership: Pick<Membership, "record">;
  readonly cohortMembers: Pick<CohortMembers, "all" | "get" | "isClosed">;
}

/** Also delays the first attempt, so that no earlier offer to quiesce arrives after the notice. */
const retryMs = 2_000;
const timeoutMs = 1_000;
/** A node that is unreachable for so many attempts has found this node unhealthy, which wakes its members too. */
const attemptsMax = 150;

export class WakeNotices {
  readonly #ports: WakeNoticesPorts;
  /** The groups to wake on each node. A set beyond `wakeGroupsMax` stops growing, and stands for all groups. */
  readonly #pending = new Map<NodeId, Set<GroupId>>();

  constructor(ports: WakeNoticesPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.wake, (from, { groups }) => {
      const { cohortMembers } = ports;
      for (const member of groups?.map((group) => cohortMembers.get(group)) ?? cohortMembers.all())
        if (member?.leader === from) member.peers.wake();
      return {};
    });
  }

  send(group: GroupId, node: NodeId): void {
    if (node === this.#ports.peers.self || this.#ports.cohortMembers.isClosed) return;
    const known = this.#pending.get(node);
    if (known === undefined) void this.#deliver(node, new Set([group]));
    else if (known.size <= wakeGroupsMax) known.add(group);
  }

  async #deliver(node: NodeId, pending: Set<GroupId>): Promise<void> {
    const { clock, cohortMembers, membership } = this.#ports;
    this.#pending.set(node, pending);
    for (let failures = 0; pending.size > 0 && failures < attemptsMax;) {
      const groups = [...pending];
      await pause(clock, retryMs);
      const status = membership.record(node)?.status;
      if (cohortMembers.isClosed || status === "left") break;
      // A node that was only paused may return without noticing its absence.
      if (status === "dead") continue;
      if (await this.#call(node, groups)) for (const group of groups) pending.delete(group);
      else failures += 1;
    }
    this.#pending.delete(node);
  }

  /** Returns true if the node has responded. */
  async #call(node: NodeId, groups: GroupId[]): Promise<boolean> {
    const request = groups.length > wakeGroupsMax ? {} : { groups };
    return this.#ports.peers.call(node, methods.wake, request, timeoutMs).then(
      () => true,
      () => false,
    );
  }
}
