import type { PromiseId } from "../../model/ids.ts";
import type { PromiseTableRecord, SupervisorEffect, SupervisorEvent } from "./protocol.ts";

/** Collects the effects of one input and orders them around the `persist` effect, as K1 requires. */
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
