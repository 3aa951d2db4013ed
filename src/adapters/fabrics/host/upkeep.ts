/**
 * The reconciliation loop of the replica network. The loop runs every few seconds, undoes changes that other
 * processes made, and keeps a history of these repairs. Operations on the whole network run one at a time.
 */
import { type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { OverlayView } from "../../../ports/overlay.ts";
import { PartialRepairError } from "./repair-steps.ts";

export interface UpkeepPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /**
   * Repairs everything and returns a description of each repair, or undefined if nothing is left to maintain.
   */
  readonly repair: () => Promise<readonly string[] | undefined>;
}

const periodMs = 2_000;
const repairsMax = 50;

export class Upkeep {
  readonly #ports: UpkeepPorts;
  #repairs: OverlayView["repairs"] = [];
  #last: Promise<void> = Promise.resolve();
  #cancel = (): void => {};
  /** The error of the last reconciliation, so that a persistent failure is logged only once. */
  #failure: string | undefined;
  #isClosed = false;

  constructor(ports: UpkeepPorts) {
    this.#ports = ports;
  }

  /** Recent repairs, newest last. */
  get repairs(): OverlayView["repairs"] {
    return this.#repairs;
  }

  /** Runs `act` after all earlier operations have finished. */
  async run(act: () => Promise<void>): Promise<void> {
    const before = this.#last;
    const running = (async () => {
      await before.catch(() => {});
      await act();
    })();
    this.#last = running;
    await running;
  }

  async reconcile(): Promise<void> {
    await this.run(() => this.#reconcile());
  }

  /**
   * Reconciles after the desired state changed. The differences are expected, so they are not reported as
   * repairs.
   */
  async adapt(): Promise<void> {
    await this.run(async () => void (await this.#ports.repair()));
    this.scheduleNext();
  }

  scheduleNext(): void {
    if (this.#isClosed) return;
    const { clock } = this.#ports;
    this.#cancel();
    this.#cancel = clock.at(clock.now() + periodMs, this.repairNow);
  }

  /** Reconciles in the background, and logs a failure. */
  readonly repairNow = (): void => {
    if (this.#isClosed) return;
    this.reconcile().catch((error: unknown) => {
      const detail = String(error);
      if (detail !== this.#failure)
        this.#ports.log.error("could not repair the replica network; retrying every few seconds", { detail });
      this.#failure = detail;
      this.scheduleNext();
    });
  };

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancel();
    await this.#last.catch(() => {});
  }

  async #reconcile(): Promise<void> {
    const repairs = await this.#ports.repair().catch((error: unknown) => {
      if (error instanceof PartialRepairError) this.#note(error.repairs);
      throw error;
    });
    this.#failure = undefined;
    if (repairs === undefined) return;
    this.#note(repairs);
    this.scheduleNext();
  }

  #note(repairs: readonly string[]): void {
    if (repairs.length === 0) return;
    const { clock, log } = this.#ports;
    const atMs = clock.wallMs();
    this.#repairs = [...this.#repairs, ...repairs.map((what) => ({ atMs, what }))].slice(-repairsMax);
    log.warn("reverted changes that were made to the replica network outside Muster", {
      repairs: repairs.join("; "),
    });
  }
}
