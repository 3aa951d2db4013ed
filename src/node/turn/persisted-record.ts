/**
 * A small record in the node's local database, which persists across agent restarts. If the record is
 * unreadable, the agent continues as if there were none.
 */
import type * as v from "valibot";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store } from "../../ports/store.ts";
import { decodeAs, encode } from "../../wire/encoding/codec.ts";

export interface PersistedRecordPorts {
  readonly store: Pick<Store, "get" | "commit">;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface PersistedRecordOptions<T> {
  /** Key in the database's `node` table. */
  readonly key: string;
  readonly schema: v.GenericSchema<unknown, T>;
  /** Description of the record, for log messages. */
  readonly subject: string;
  /** Debounce delay of `saveInBackground`. If undefined, each change is written immediately. */
  readonly pauseMs?: number;
}

const retryMs = 1_000;

export class PersistedRecord<T> {
  readonly #ports: PersistedRecordPorts;
  readonly #options: PersistedRecordOptions<T>;
  /**
   * The bytes last read from or written to the database, in hex. "" means no record, and undefined means
   * unknown.
   */
  #written: string | undefined;
  #latest: () => T | undefined = () => undefined;
  #cancel: (() => void) | undefined;
  #isFailing = false;
  #isClosed = false;

  constructor(ports: PersistedRecordPorts, options: PersistedRecordOptions<T>) {
    this.#ports = ports;
    this.#options = options;
  }

  /** Returns the record, or undefined if it is missing or unreadable. An unreadable record is logged. */
  async read(): Promise<T | undefined> {
    const { key, schema, subject } = this.#options;
    try {
      const bytes = await this.#ports.store.get("node", key);
      const value = bytes && decodeAs(schema, bytes);
      this.#written = bytes?.toHex() ?? "";
      return value;
    } catch (error) {
      this.#ports.logger.warn("cannot read a record from this node's local database; continuing without it", {
        subject,
        error: String(error),
      });
      return undefined;
    }
  }

  /**
   * Writes a change that a user requested, and resolves when it is durable. A failure is not retried, because
   * the user gets the error.
   */
  async save(value: T | undefined): Promise<void> {
    await this.#commit(bytesOf(value));
  }

  /**
   * Writes state that the node has learned, in the background and only if it differs from the disk. Retries
   * until the write succeeds.
   * `latest` is called for each attempt. If it returns undefined, the record is deleted.
   */
  saveInBackground(latest: () => T | undefined): void {
    this.#latest = latest;
    if (this.#cancel !== undefined || this.#isClosed) return;
    const { pauseMs } = this.#options;
    if (pauseMs === undefined) void this.#attempt();
    else this.#attemptIn(pauseMs);
  }

  /** Cancels pending writes. Their changes are lost, as in a power failure. */
  close(): void {
    this.#isClosed = true;
    this.#cancel?.();
  }

  #attemptIn(ms: number): void {
    const { clock } = this.#ports;
    if (this.#isClosed) return;
    this.#cancel ??= clock.at(clock.now() + ms, () => {
      this.#cancel = undefined;
      void this.#attempt();
    });
  }

  async #attempt(): Promise<void> {
    try {
      const bytes = bytesOf(this.#latest());
      if ((bytes?.toHex() ?? "") !== this.#written) await this.#commit(bytes);
      this.#isFailing = false;
    } catch (error) {
      const { subject } = this.#options;
      if (!this.#isFailing)
        this.#ports.logger.warn("cannot write to this node's local database; retrying", {
          subject,
          error: String(error),
        });
      this.#isFailing = true;
      this.#attemptIn(retryMs);
    }
  }

  async #commit(value: Uint8Array | undefined): Promise<void> {
    const place = { table: "node", key: this.#options.key } as const;
    this.#written = value?.toHex() ?? "";
    try {
      await this.#ports.store.commit([
        value === undefined ? { kind: "delete", ...place } : { kind: "put", ...place, value },
      ]);
    } catch (error) {
      this.#written = undefined;
      throw error;
    }
  }
}

function bytesOf(value: unknown): Uint8Array | undefined {
  return value === undefined ? undefined : encode(value);
}
