/**
 * Reserves capacity for a higher-priority replica, from the start of a preemption until that replica is
 * admitted. Reservations are kept only in memory: after an agent restart, the leader repeats its award, which
 * recreates the reservation.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { Instant } from "../../../core/machine.ts";
import type { PromiseRow, KeptCapacity } from "../../../core/placement/promise-table.ts";
import type { DeploymentId, DeploymentName, PromiseId } from "../../../model/ids.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { requestOf } from "../../../model/deployment/template.ts";
import type { Clock } from "../../../ports/clock.ts";

export interface ReservationsPorts {
  readonly clock: Clock;
  /** Takes the replicas out of load balancing. */
  readonly withdraw: (promises: readonly PromiseId[], reason: Cause) => void;
  readonly giveBack: (promises: readonly PromiseId[], reason: Cause) => void;
  /** Called when capacity has become free. */
  readonly changed: () => void;
}

interface Reservation extends KeptCapacity {
  readonly holder: DeploymentName;
  readonly since: Instant;
  readonly displaced: readonly PromiseId[];
  /** Cancels the expiry timer. */
  readonly cancel: () => void;
}

/** Maximum lifetime of a reservation, so that a replica that is slow to stop does not block scheduling. */
const reservationMsMax = 60_000;
/**
 * A reservation expires if the leader has not repeated its award for this long. The leader retries every half
 * second.
 */
const idleTimeoutMs = 5_000;
/** Time for traffic to move away from a preempted replica before it is stopped. */
const drainMs = 500;

export class Reservations {
  readonly #ports: ReservationsPorts;
  readonly #reservations = new Map<PromiseId, Reservation>();
  readonly #preemptedBy = new Map<DeploymentId, DeploymentName>();

  constructor(ports: ReservationsPorts) {
    this.#ports = ports;
  }

  get all(): readonly KeptCapacity[] {
    return [...this.#reservations.values()];
  }

  has(promise: PromiseId): boolean {
    return this.#reservations.has(promise);
  }

  /** Returns whether the promise is being preempted. The promise table may not reflect that yet. */
  isGoing(promise: PromiseId): boolean {
    return [...this.#reservations.values()].some(({ displaced }) => displaced.includes(promise));
  }

  /**
   * Maps each preempted deployment to the deployment that preempted it. An entry lasts while the preempting
   * deployment has a promise or a reservation on this node.
   */
  preemptedBy(lines: readonly Pick<PromiseRow, "holder">[]): ReadonlyMap<DeploymentId, DeploymentName> {
    const here = new Set([...lines, ...this.#reservations.values()].map(({ holder }) => holder));
    for (const [deployment, holder] of this.#preemptedBy)
      if (!here.has(holder)) this.#preemptedBy.delete(deployment);
    return this.#preemptedBy;
  }

  /**
   * Preempts the `displaced` replicas and reserves their capacity for `terms`. Returns false if the
   * reservation has exceeded its maximum lifetime.
   */
  keep(terms: PromiseTerms, displaced: readonly PromiseRow[]): boolean {
    const { clock, withdraw, giveBack } = this.#ports;
    const now = clock.now();
    const before = this.#reservations.get(terms.id);
    this.end(terms.id);
    if (before !== undefined && now >= before.since + reservationMsMax) return false;
    const holder = deploymentName(terms);
    const promises = displaced.map(({ promise }) => promise);
    this.#reservations.set(terms.id, {
      promise: terms.id,
      resources: requestOf(terms.template),
      holder,
      since: before?.since ?? now,
      displaced: [...(before?.displaced ?? []), ...promises],
      cancel: clock.at(now + idleTimeoutMs, () => {
        this.#reservations.delete(terms.id);
        this.#ports.changed();
      }),
    });
    if (promises.length === 0) return true;
    for (const { deployment } of displaced) this.#preemptedBy.set(deployment, holder);
    const reason = causeText("preempted", { other: holder });
    withdraw(promises, reason);
    clock.at(now + drainMs, () => giveBack(promises, reason));
    return true;
  }

  /** Removes a reservation that has been used or is no longer needed. */
  end(promise: PromiseId): void {
    this.#reservations.get(promise)?.cancel();
    this.#reservations.delete(promise);
  }

  close(): void {
    for (const promise of this.#reservations.keys()) this.end(promise);
  }
}
