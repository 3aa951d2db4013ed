/**
 * This node's gossiped condition, derived from user settings (availability, labels, taints) and from the
 * health of its local database.
 */
import type { MemberCondition, MemberMeta } from "../../../model/fleet/member.ts";
import type { LabelsAndTaints } from "../../../model/fleet/labels-and-taints.ts";
import { OwnAvailability, type OwnAvailabilityPorts } from "./own-availability.ts";
import { OwnLabels } from "./own-labels.ts";
import { StoreStall } from "./store-stall.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Maintenance, Shutdown } from "../../../model/fleet/maintenance.ts";

export class OwnCondition {
  readonly availability: OwnAvailability;
  readonly labelsAndTaints: OwnLabels;
  readonly #ports: OwnAvailabilityPorts;
  readonly #standstill: StoreStall;
  #isLeaving = false;
  #shutdown: Shutdown | undefined;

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
    if (this.#shutdown !== undefined) return "draining";
    return current === "open" ? undefined : current;
  }

  get isClosed(): boolean {
    return this.availability.current !== "open" || this.#shutdown !== undefined;
  }

  /** A shutdown does not cancel a user's request to move the copies. */
  get maintenance(): Maintenance {
    if (this.#isLeaving) return {};
    const shutdown = this.#shutdown;
    const keepsCopies =
      this.availability.current === "draining" ? this.availability.keepsCopies : shutdown !== undefined;
    return { ...(keepsCopies && { keepsCopies }), ...omitUndefined({ shutdown }) };
  }

  /** Returns the fields to gossip. A failing local database takes precedence over cordon, drain and leave. */
  gossiped(): Pick<MemberMeta, "condition" | keyof Maintenance> {
    const condition = this.#standstill.condition ?? this.requested;
    return { ...omitUndefined({ condition }), ...this.maintenance };
  }

  /** Announces the machine's shutdown until this agent exits. */
  shuttingDown(shutdown: Shutdown): void {
    this.#shutdown = shutdown;
    this.#ports.changed();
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
