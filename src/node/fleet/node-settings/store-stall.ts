/**
 * The condition to gossip while this node's local database refuses writes: first `stalled`, then `lost`.
 * Membership probes do not detect such a failure, because the node still responds to them, although it cannot
 * commit, start or stop anything.
 */
import type { MemberCondition } from "../../../model/fleet/member.ts";
import type { Clock } from "../../../ports/clock.ts";

/**
 * Time until a stalled node gossips the condition `lost`, which other nodes treat as dead. A briefly full
 * disk should not cause rescheduling, but a permanently full one must not block a deployment.
 */
export const stallGraceMs = 30_000;

export interface StoreStallPorts {
  readonly clock: Clock;
  /** Called when the condition changes. */
  readonly changed: () => void;
}

export class StoreStall {
  readonly #ports: StoreStallPorts;
  #condition: MemberCondition | undefined;
  #cancel = (): void => {};

  constructor(ports: StoreStallPorts) {
    this.#ports = ports;
  }

  /** Undefined while the local database accepts writes. */
  get condition(): MemberCondition | undefined {
    return this.#condition;
  }

  /** Called when the local database starts or stops refusing commits. */
  storeChanged(isFailing: boolean): void {
    const { clock } = this.#ports;
    this.close();
    if (isFailing) this.#cancel = clock.at(clock.now() + stallGraceMs, () => this.#become("lost"));
    this.#become(isFailing ? "stalled" : undefined);
  }

  close(): void {
    this.#cancel();
  }

  #become(condition: MemberCondition | undefined): void {
    this.#condition = condition;
    this.#ports.changed();
  }
}
