/**
 * Delivery of fleet changes to cohorts. Membership changes are delivered immediately. Node load changes
 * constantly, so it goes immediately only to cohorts that are scheduling a replica. The others get it
 * periodically, and only while the load is unbalanced or a node is nearly full.
 */
import { isNearlyFull } from "../../core/cohort/leadership.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Group } from "./group.ts";

const unevenPauseMs = 30_000;
/** Minimum difference in promise count between nodes. Below it, no cohort rebalances. */
const unevenMin = 3;

export interface FleetNewsPorts {
  readonly clock: Clock;
  readonly groups: () => Iterable<Group>;
}

export class FleetNews {
  readonly #ports: FleetNewsPorts;
  #cancel: (() => void) | undefined;
  /** The membership that was last delivered to all cohorts, serialized without load. */
  #told = "";

  constructor(ports: FleetNewsPorts) {
    this.#ports = ports;
  }

  /** Returns true if only node load has changed since the last delivery. */
  isOfWork(fleet: Members): boolean {
    return textWithoutWork(fleet) === this.#told;
  }

  changed(fleet: Members): void {
    this.#told = textWithoutWork(fleet);
    for (const group of this.#ports.groups()) group.fleetChanged(fleet);
  }

  workChanged(fleet: Members): void {
    const { clock, groups } = this.#ports;
    for (const group of groups()) group.freeChanged(fleet);
    if (!isUneven(fleet)) return this.close();
    this.#cancel ??= clock.at(clock.now() + unevenPauseMs, () => {
      this.#cancel = undefined;
      for (const group of groups()) group.hearNews();
    });
  }

  close(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }
}

function isUneven({ alive }: Members): boolean {
  const open = alive.filter(({ isLeaving, isClosed }) => isLeaving !== true && isClosed !== true);
  const counts = open.flatMap(({ promises }) => promises ?? []);
  return Math.max(...counts) - Math.min(...counts) >= unevenMin || alive.some(isNearlyFull);
}

/** Serializes the members without their load fields. */
function textWithoutWork(members: Members): string {
  const isOfWork = (key: string): boolean => key === "free" || key === "promises";
  return JSON.stringify(members, (key, value: unknown) => (isOfWork(key) ? undefined : value));
}
