/**
 * Finds the tokens and invites whose lifetime has certainly ended, because this node's agent has known them
 * for that long. The caller stores that as a fact, which no clock can undo. The wall clock alone only refuses
 * a credential for as long as it shows a time after the expiry.
 */
import { Ages } from "../../turn/ages.ts";
import type { PersistedRecordPorts } from "../../turn/persisted-record.ts";

export interface LifetimesOptions<T> {
  /** Part of a database key. */
  readonly subject: string;
  /** Returns everything whose end is not stored yet. */
  readonly list: () => Promise<readonly T[]>;
  readonly describe: (one: T) => { readonly key: string; readonly lifetimeMs: number };
  readonly end: (ended: readonly T[]) => Promise<void>;
}

/** Regular checks let `Ages` store its ages, and repeat a failed `end`. */
const checkIntervalMs = 60_000;

export class Lifetimes<T> {
  readonly #ports: PersistedRecordPorts;
  readonly #options: LifetimesOptions<T>;
  readonly #ages: Ages;
  #last = Promise.resolve();
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: PersistedRecordPorts, options: LifetimesOptions<T>) {
    this.#ports = ports;
    this.#options = options;
    this.#ages = new Ages(ports, options.subject);
  }

  /** Call this at the start, and whenever the list gains an element. */
  check(): void {
    this.#last = this.#last
      .then(() => this.#check())
      .catch((error: unknown) => {
        const { subject } = this.#options;
        this.#ports.logger.warn("cannot store an expiry; retrying", { subject, error: String(error) });
        this.#checkIn(checkIntervalMs);
      });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel();
  }

  async #check(): Promise<void> {
    const { list, describe, end } = this.#options;
    const all = this.#isClosed ? [] : await list();
    if (all.length === 0) return;
    const ages = await this.#ages.of(all, describe);
    const leftMs = all.map((one, at) => describe(one).lifetimeMs - (ages[at] ?? 0));
    const ended = all.filter((_, at) => (leftMs[at] ?? 0) <= 0);
    this.#checkIn(Math.ceil(Math.min(checkIntervalMs, ...leftMs.filter((ms) => ms > 0))));
    if (ended.length > 0) await end(ended);
  }

  #checkIn(ms: number): void {
    const { clock } = this.#ports;
    this.#cancel();
    if (!this.#isClosed) this.#cancel = clock.at(clock.now() + ms, () => this.check());
  }
}
