/**
 * This node's gossiped condition, derived from user settings (availability, labels, taints) and from the
 * health of its local database.
 */
import type { MemberCondition } from "../../../model/fleet/member.ts";
import type { LabelsAndTaints } from "../../../model/fleet/labels-and-taints.ts";
import { OwnAvailability, type OwnAvailabilityPorts } from "./own-availability.ts";
import { OwnLabels } from "./own-labels.ts";
import { StoreStall } from "./store-stall.ts";

export class OwnCondition {
  readonly availability: OwnAvailability;
  readonly labelsAndTaints: OwnLabels;
  readonly #ports: OwnAvailabilityPorts;
  readonly #standstill: StoreStall;
  #isLeaving = false;

  constructor(ports: OwnAvailabilityPorts, settings: { readonly labels: LabelsAndTaints["labels"] }) {
    this.#ports = ports;
    this.availability = new OwnAvailability(ports);
    this.labelsAndTaints = new OwnLabels(ports, settings);
    this.#standstill = new StoreStall(ports);
  }

  /** Loads the availability, labels and taints from disk. */
  async start(): Promise<void> {
    await Promise.all([this.availability.start(), this.labelsAndTaints.start()]);
  }

  /** The condition that users have requested: cordoned, draining or leaving. */
  get requested(): MemberCondition | undefined {
    const { current } = this.availability;
    if (this.#isLeaving) return "leaving";
    return current === "open" ? undefined : current;
  }

  /** The condition to gossip. A failing local database takes precedence over cordon, drain and leave. */
  get gossiped(): MemberCondition | undefined {
    return this.#standstill.condition ?? this.requested;
  }

  leaving(isLeaving: boolean): void {
    this.#isLeaving = isLeaving;
    this.#ports.changed();
  }

  /** Called when the local database starts or stops refusing commits. */
  storeChanged(isFailing: boolean): void {
    this.#standstill.storeChanged(isFailing);
  }

  close(): void {
    this.#standstill.close();
  }
}
