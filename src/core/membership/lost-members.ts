/**
 * Fleet members that were dropped from the member list after being dead for too long. Such a member may be
 * alive on the other side of a long partition, so each is pinged periodically. A single response reconnects
 * both sides.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";

/**
 * When the list exceeds this size, the member that is next in ping order is dropped and never pinged again.
 */
const LOST_MAX = 256;

export interface LostMember {
  readonly id: NodeId;
  readonly address: string;
}

export class LostMembers {
  readonly #intervalMs: number;
  /** Members in ping order. */
  readonly #members = new Map<NodeId, LostMember>();
  #callAt: Instant = 0;

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  /** Adds a member. Returns the member that was evicted to make room, if any. */
  add(member: LostMember, now: Instant): LostMember | undefined {
    if (this.#members.size === 0) this.#callAt = now + this.#intervalMs;
    this.#members.set(member.id, member);
    const [first] = this.#members.values();
    if (first === undefined || this.#members.size <= LOST_MAX) return undefined;
    this.#members.delete(first.id);
    return first;
  }

  drop(id: NodeId): boolean {
    return this.#members.delete(id);
  }

  deadline(): Instant | undefined {
    return this.#members.size === 0 ? undefined : this.#callAt;
  }

  /** Returns the member to ping, if a ping is due. Drops members that have rejoined. */
  due(now: Instant, isKnown: (id: NodeId) => boolean): LostMember | undefined {
    if (now < this.#callAt) return undefined;
    this.#callAt = now + this.#intervalMs;
    for (const member of this.#members.values()) {
      this.#members.delete(member.id);
      if (isKnown(member.id)) continue;
      this.#members.set(member.id, member);
      return member;
    }
    return undefined;
  }
}
