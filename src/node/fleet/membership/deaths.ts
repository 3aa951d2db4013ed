/**
 * The last death of each fleet member, as observed by this agent and in this agent's wall-clock time. The
 * member's return is recorded too, so that a client that only sees current states still learns of a short
 * outage.
 */
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeView } from "../../../model/views.ts";
import type { Clock } from "../../../ports/clock.ts";

/**
 * `heardMs` is the time of the last contact, and is set while the fleet member is dead. `returnedMs` is the
 * time at which the member came back.
 */
export type Death = Pick<NodeView, "heardMs" | "returnedMs">;

export class Deaths {
  readonly #clock: Clock;
  readonly #last = new Map<NodeId, Death>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  of(id: NodeId): Death {
    return this.#last.get(id) ?? {};
  }

  /** `receivedAt` is the time of the last datagram received directly from the member. */
  note({ id, status }: MemberRecord, receivedAt: Instant | undefined): void {
    const last = this.#last.get(id);
    const wasDead = last !== undefined && last.returnedMs === undefined;
    if (status === "dead" && !wasDead)
      this.#last.set(id, receivedAt === undefined ? {} : { heardMs: this.#wallMsAt(receivedAt) });
    if (status === "alive" && wasDead) this.#last.set(id, { returnedMs: this.#wallMsAt(this.#clock.now()) });
  }

  forget(id: NodeId): void {
    this.#last.delete(id);
  }

  #wallMsAt(instant: Instant): number {
    return Math.round(this.#clock.wallMs() - (this.#clock.now() - instant));
  }
}
