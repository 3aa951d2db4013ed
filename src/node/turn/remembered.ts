/** A small record that a node keeps on disk for its next agent. A node starts without one that it cannot read. */
import type * as v from "valibot";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store } from "../../ports/store.ts";
import { decodeAs, encode } from "../../wire/codec.ts";

export interface RememberedPorts {
  readonly store: Pick<Store, "get" | "commit">;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface RememberedOptions<T> {
  /** In the store's table `node`. */
  readonly key: string;
  readonly schema: v.GenericSchema<unknown, T>;
  /** What the record has, in words for the log. */
  readonly subject: string;
  /** How long `note` gathers changes before it writes. Without it each is written at once. */
  readonly pauseMs?: number;
}

const retryMs = 1_000;

export class Remembered<T> {
  readonly #ports: RememberedPorts;
  readonly #options: RememberedOptions<T>;
  /** The bytes that the store has or was given last, in hex; "" for no record, undefined where that is not known. */
  #written: string | undefined;
  #latest: () => T | undefined = () => undefined;
  #cancel: (() => void) | undefined;
  #isFailing = false;
  #isClosed = false;

  constructor(ports: RememberedPorts, options: RememberedOptions<T>) {
    this.#ports = ports;
    this.#options = options;
  }

  /** Undefined where there is no record, or where it cannot be read: the log says that. */
  async read(): Promise<T | undefined> {
    const { key, schema, subject } = this.#options;
    try {
      const bytes = await this.#ports.store.get("node", key);
      const value = bytes && decodeAs(schema, bytes);
      this.#written = bytes?.toHex() ?? "";
      return value;
    } catch (error) {
      this.#ports.logger.warn("what this node had written down cannot be read; it goes on without", {
        subject,
        error: String(error),
      });
      return undefined;
    }
  }

  /** For what a user has asked for: resolves when it is durable. A failure rejects and is not tried again, for the user is refused. */
  async save(value: T | undefined): Promise<void> {
    await this.#commit(bytesOf(value));
  }

  /**
   * For what the node has learned: written in the background where it differs from the disk, and tried again until the store takes it.
   * `latest` is called for each attempt; undefined deletes the record.
   */
  note(latest: () => T | undefined): void {
    this.#latest = latest;
    if (this.#cancel !== undefined || this.#isClosed) return;
    const { pauseMs } = this.#options;
    if (pauseMs === undefined) void this.#attempt();
    else this.#attemptIn(pauseMs);
  }

  /** What was noted and is not written yet is lost, as with the power. */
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
        this.#ports.logger.warn("something was not written down; this node keeps trying", {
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
