import type { PromiseId } from "../../model/ids.ts";
import type { SupervisorEffect, SupervisorEvent } from "./protocol.ts";
import type { PromiseTableRecord } from "./promises/records.ts";

/**
 * Collects the supervisor's effects for one input, and places each before or after the single `persist`
 * effect. The order ensures, for example, that an award is acknowledged only after the promise is on disk
 * (invariant K1 in docs/internals/protocols/supervisor.md).
 */
export class Effects {
  readonly #before: SupervisorEffect[] = [];
  readonly #records: PromiseTableRecord[] = [];
  readonly #removed: PromiseId[] = [];
  readonly #after: SupervisorEffect[] = [];

  /** Adds an effect that does not depend on this input's changes. */
  beforePersist(effect: SupervisorEffect): void {
    this.#before.push(effect);
  }

  /** Adds an effect that must wait until this input's changes to the promise table are durable. */
  afterPersist(effect: SupervisorEffect): void {
    this.#after.push(effect);
  }

  record(record: PromiseTableRecord): void {
    this.#records.push(record);
  }

  remove(promises: readonly PromiseId[]): void {
    this.#removed.push(...promises);
  }

  event(event: SupervisorEvent): void {
    this.#after.push({ kind: "event", event });
  }

  inOrder(): readonly SupervisorEffect[] {
    const isChanged = this.#records.length > 0 || this.#removed.length > 0;
    if (!isChanged) return [...this.#before, ...this.#after];
    const records = this.#records;
    const removed = this.#removed;
    return [...this.#before, { kind: "persist", records, removed }, ...this.#after];
  }
}
