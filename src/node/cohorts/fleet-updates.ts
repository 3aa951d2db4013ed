/**
 * Delivery of fleet changes to cohorts. Membership changes are delivered immediately. Node load changes
 * constantly, so a load change goes immediately only to cohorts that are scheduling a replica. All other
 * cohorts get the load periodically, and only while it is unbalanced or a node is nearly full.
 */
import { isNearlyFull } from "../../core/cohort/leader/leadership-transfer.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { Clock } from "../../ports/clock.ts";
import type { CohortMember } from "./cohort-member.ts";

const imbalanceIntervalMs = 30_000;
/** No cohort rebalances unless the promise counts of two nodes differ by at least this much. */
const imbalanceMin = 3;

export interface FleetUpdatesPorts {
  readonly clock: Clock;
  readonly cohortMembers: () => Iterable<CohortMember>;
}

export class FleetUpdates {
  readonly #ports: FleetUpdatesPorts;
  #cancel: (() => void) | undefined;
  /** The membership that was last delivered to all cohorts. */
  #delivered: Members | undefined;

  constructor(ports: FleetUpdatesPorts) {
    this.#ports = ports;
  }

  /** The number of missing machines, as last delivered. */
  get missingCount(): number | undefined {
    return this.#delivered?.reach?.missing;
  }

  /** Returns true if only node load has changed since the last delivery. */
  isLoadOnly(fleet: Members): boolean {
    return this.#delivered !== undefined && isSameExceptLoad(fleet, this.#delivered);
  }

  changed(fleet: Members): void {
    this.#delivered = fleet;
    for (const member of this.#ports.cohortMembers()) member.fleetChanged(fleet);
  }

  loadChanged(fleet: Members): void {
    const { clock, cohortMembers } = this.#ports;
    this.#delivered = fleet;
    for (const member of cohortMembers()) member.capacityChanged(fleet);
    if (!isUnbalanced(fleet)) return this.close();
    this.#cancel ??= clock.at(clock.now() + imbalanceIntervalMs, () => {
      this.#cancel = undefined;
      for (const member of cohortMembers()) member.flushFleetUpdate();
    });
  }

  close(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }
}

function isUnbalanced({ alive }: Members): boolean {
  const open = alive.filter(({ isLeaving, isClosed }) => isLeaving !== true && isClosed !== true);
  const counts = open.flatMap(({ promises }) => promises ?? []);
  return Math.max(...counts) - Math.min(...counts) >= imbalanceMin || alive.some(isNearlyFull);
}

function isSameExceptLoad({ alive: a, ...restOfA }: Members, { alive: b, ...restOfB }: Members): boolean {
  const load = { free: undefined, promises: undefined };
  if (a.length !== b.length || !Bun.deepEquals(restOfA, restOfB)) return false;
  return a.every((one, at) => one === b[at] || Bun.deepEquals({ ...one, ...load }, { ...b[at], ...load }));
}
