/**
 * Reserves capacity for a higher-priority replica, from the start of the preemption until its admission.
 * Reservations are kept only in memory, because the leader retries for a replica that is still unscheduled.
 */
import type { Instant } from "../../core/machine.ts";
import type { PromiseRow, KeptRoom } from "../../core/placement/book.ts";
import type { DeploymentId, DeploymentName, PromiseId } from "../../model/ids.ts";
import type { PromiseTerms } from "../../model/promise.ts";
import { deploymentName } from "../../model/spec.ts";
import { requestOf } from "../../model/template.ts";
import type { Clock } from "../../ports/clock.ts";

export interface KeptRoomsPorts {
  readonly clock: Clock;
  /** Takes the replicas out of load balancing. */
  readonly withdraw: (promises: readonly PromiseId[], reason: string) => void;
  readonly giveBack: (promises: readonly PromiseId[], reason: string) => void;
  /** Called when capacity has become free. */
  readonly changed: () => void;
}

interface Room extends KeptRoom {
  readonly holder: DeploymentName;
  readonly since: Instant;
  readonly displaced: readonly PromiseId[];
  /** Cancels the expiry timer. */
  readonly cancel: () => void;
}

/** Maximum lifetime of a reservation, so that a replica that is slow to stop does not block scheduling. */
const keptMs = 60_000;
/** A reservation expires after this time without a request. The leader retries every half second. */
const unaskedMs = 5_000;
/** Time for traffic to move away from a preempted replica before it is stopped. */
const withdrawnMs = 500;

export class KeptRooms {
  readonly #ports: KeptRoomsPorts;
  readonly #rooms = new Map<PromiseId, Room>();
  readonly #madeRoom = new Map<DeploymentId, DeploymentName>();

  constructor(ports: KeptRoomsPorts) {
    this.#ports = ports;
  }

  get all(): readonly KeptRoom[] {
    return [...this.#rooms.values()];
  }

  has(promise: PromiseId): boolean {
    return this.#rooms.has(promise);
  }

  /** Returns whether the promise is being preempted. The promise table may not reflect that yet. */
  isGoing(promise: PromiseId): boolean {
    return [...this.#rooms.values()].some(({ displaced }) => displaced.includes(promise));
  }

  /**
   * Maps each preempted deployment to the deployment that preempted it, for as long as the latter is on this
   * node.
   */
  madeRoom(lines: readonly Pick<PromiseRow, "holder">[]): ReadonlyMap<DeploymentId, DeploymentName> {
    const here = new Set([...lines, ...this.#rooms.values()].map(({ holder }) => holder));
    for (const [deployment, holder] of this.#madeRoom)
      if (!here.has(holder)) this.#madeRoom.delete(deployment);
    return this.#madeRoom;
  }

  /**
   * Preempts the `displaced` replicas and reserves their capacity for `terms`. Returns false if the
   * reservation has exceeded its maximum lifetime.
   */
  keep(terms: PromiseTerms, displaced: readonly PromiseRow[]): boolean {
    const { clock, withdraw, giveBack } = this.#ports;
    const now = clock.now();
    const before = this.#rooms.get(terms.id);
    this.end(terms.id);
    if (before !== undefined && now >= before.since + keptMs) return false;
    const holder = deploymentName(terms);
    const promises = displaced.map(({ promise }) => promise);
    this.#rooms.set(terms.id, {
      promise: terms.id,
      resources: requestOf(terms.template),
      holder,
      since: before?.since ?? now,
      displaced: [...(before?.displaced ?? []), ...promises],
      cancel: clock.at(now + unaskedMs, () => {
        this.#rooms.delete(terms.id);
        this.#ports.changed();
      }),
    });
    if (promises.length === 0) return true;
    for (const { deployment } of displaced) this.#madeRoom.set(deployment, holder);
    // Do not reword: agents of every release redact by this text (server/rights/redact.ts).
    const reason = `made room for ${holder}, which is more important`;
    withdraw(promises, reason);
    clock.at(now + withdrawnMs, () => giveBack(promises, reason));
    return true;
  }

  /** Removes a reservation that has been used or is no longer needed. */
  end(promise: PromiseId): void {
    this.#rooms.get(promise)?.cancel();
    this.#rooms.delete(promise);
  }

  close(): void {
    for (const promise of this.#rooms.keys()) this.end(promise);
  }
}
