/** Delays the export of a shared replicated volume until its running users could start again on the plain volume. */
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { isUserOf } from "../../../model/storage/guest.ts";
import type { Clock } from "../../../ports/clock.ts";

/** A leader repeats its request at least every 30 s. */
const validMs = 60_000;

export class ExportGate {
  readonly #clock: Clock;
  readonly #preparedUntil = new Map<DeploymentId, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records that a deployment's next replica waits for a plain volume. */
  prepared(deployment: DeploymentId): void {
    for (const other of this.#preparedUntil.keys())
      if (!this.#isPrepared(other)) this.#preparedUntil.delete(other);
    this.#preparedUntil.set(deployment, this.#clock.now() + validMs);
  }

  isOpen(holder: PromiseTerms, entries: readonly PromiseEntryView[]): boolean {
    return entries.every(
      ({ terms, report }) => !report.ready || !isUserOf(terms, holder) || this.#isPrepared(terms.deployment),
    );
  }

  #isPrepared(deployment: DeploymentId): boolean {
    return this.#clock.now() < (this.#preparedUntil.get(deployment) ?? 0);
  }
}
