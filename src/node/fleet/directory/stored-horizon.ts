/** Decides when the horizon of a `KnownEntries` may rise, and keeps the horizon across restarts. */
import { countSchema } from "../../../wire/schemas/scalars.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { KnownEntries } from "./known-entries.ts";

/**
 * A new horizon waits for this many polls. A node can receive tombstones before the live entries of the same
 * age, and would take those for removed ones.
 */
const pollsToWait = 4;

export class StoredHorizon<Entry> {
  readonly #ports: PersistedRecordPorts;
  readonly #known: KnownEntries<Entry>;
  readonly #disk: PersistedRecord<number>;
  #next = -1;
  #pollsLeft = 0;

  constructor(
    ports: PersistedRecordPorts,
    known: KnownEntries<Entry>,
    { kind, subject }: { readonly kind: string; readonly subject: string },
  ) {
    this.#ports = ports;
    this.#known = known;
    this.#disk = new PersistedRecord(ports, { key: `horizon-${kind}`, schema: countSchema, subject });
  }

  /** Call this after merging the stored entries. If those are lost, every old entry would count as removed. */
  async load(): Promise<void> {
    if (this.#known.all.length > 0) this.#known.raiseHorizon((await this.#disk.read()) ?? -1);
  }

  /**
   * Counts a poll that compared the whole copy, and resolves to true if tombstones were evicted. Never rejects.
   * `saveEntries` runs first, so that the disk never has a horizon without the entries below it.
   */
  async polled(saveEntries: () => Promise<void>): Promise<boolean> {
    if (this.#pollsLeft-- > 0) return false;
    const horizon = this.#next;
    this.#next = this.#known.wantedHorizon;
    this.#pollsLeft = this.#next > this.#known.horizon ? pollsToWait - 1 : 0;
    if (horizon <= this.#known.horizon) return false;
    try {
      await saveEntries();
      await this.#disk.save(horizon);
    } catch (error) {
      this.#ports.logger.debug("failed to store a record's horizon", { error: String(error) });
      return false;
    }
    return this.#known.raiseHorizon(horizon);
  }
}
