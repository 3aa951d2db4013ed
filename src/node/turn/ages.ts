/**
 * Measures the age of things that expire, in the time for which this node's agent has run.
 *
 * A timestamp cannot give that age: the wall clock may have been wrong when the timestamp was written, or be
 * wrong now, for any time and on all machines. A machine also cannot distinguish a year without power from a
 * clock that is a year ahead. So ages advance with the monotonic clock, and are stored across restarts. Each
 * loss, such as a failed write, makes a thing younger.
 */
import * as v from "valibot";
import type { Instant } from "../../core/machine.ts";
import { PersistedRecord, type PersistedRecordPorts } from "./persisted-record.ts";

/** A key and a timestamp together identify a thing, so a thing with a new timestamp starts at age 0. */
export interface Dated {
  readonly key: string;
  /** The wall-clock time of the thing's creation, by any machine's clock. Without it, the first listing counts. */
  readonly atMs?: number;
}

/** A restart loses at most this much of each age, plus the interval between two listings. */
const saveIntervalMs = 600_000;

const agesSchema = v.array(v.tuple([v.string(), v.number()]));

export class Ages {
  readonly #ports: PersistedRecordPorts;
  readonly #record: PersistedRecord<[string, number][]>;
  /** When each thing of the last listing had age 0. */
  #origins = new Map<string, Instant>();
  #loaded: Promise<void> | undefined;
  #listedAt: Instant;
  #savedAt: Instant;
  #isStored = false;

  /** `subject` is part of a database key, and must be unique and never change. */
  constructor(ports: PersistedRecordPorts, subject: string) {
    this.#ports = ports;
    const key = `ages/${subject}`;
    this.#record = new PersistedRecord(ports, { key, schema: agesSchema, subject: key });
    this.#listedAt = this.#savedAt = ports.clock.now();
  }

  /** Returns the things that are at least `ageMs` old. See `of`. */
  async olderThan<T>(ageMs: number, all: readonly T[], dated: (one: T) => Dated): Promise<readonly T[]> {
    const ages = await this.of(all, dated);
    return all.filter((_, at) => (ages[at] ?? 0) >= ageMs);
  }

  /**
   * Returns the age of each thing. Call it periodically with all things of the subject, because it forgets
   * the age of any other. Never rejects.
   */
  async of<T>(all: readonly T[], dated: (one: T) => Dated): Promise<readonly number[]> {
    await (this.#loaded ??= this.#load());
    const { clock } = this.#ports;
    const [now, wallMs] = [clock.now(), clock.wallMs()];
    const origins = new Map<string, Instant>();
    const ages = all.map(dated).map(({ key, atMs }) => {
      const id = atMs === undefined ? key : `${key}@${atMs}`;
      // A new thing appeared after the last listing. Its timestamp is believed only if it says the same.
      const claimed = now - (wallMs - (atMs ?? wallMs));
      const isPlausible = this.#listedAt - 1 <= claimed && claimed <= now;
      const origin = this.#origins.get(id) ?? (isPlausible ? claimed : now);
      origins.set(id, origin);
      return now - origin;
    });
    this.#origins = origins;
    this.#listedAt = now;
    if (now - this.#savedAt >= saveIntervalMs) this.#save(now);
    return ages;
  }

  async #load(): Promise<void> {
    const stored = (await this.#record.read()) ?? [];
    this.#origins = new Map(stored.map(([id, ageMs]) => [id, this.#listedAt - ageMs]));
    this.#isStored = stored.length > 0;
  }

  #save(now: Instant): void {
    const ages = [...this.#origins].map(([id, origin]): [string, number] => [id, Math.floor(now - origin)]);
    if (ages.length === 0 && !this.#isStored) return;
    this.#savedAt = now;
    this.#isStored = ages.length > 0;
    this.#record
      .save(this.#isStored ? ages : undefined)
      .catch((error: unknown) => this.#ports.logger.debug("failed to store ages", { error: String(error) }));
  }
}
