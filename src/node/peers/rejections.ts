/** Rate-limited warnings about messages that do not match their schema, on both the receiver and the sender. */
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { TransportError } from "../../ports/transport.ts";
import { invalidFieldOf, WireError } from "../../wire/encoding/wire-error.ts";

export interface RejectionsPorts {
  readonly clock: Pick<Clock, "now">;
  readonly logger: Pick<Logger, "warn">;
  /** Returns the name of the member with this ID or address, if it is known. */
  readonly nameOf: (peer: string) => string | undefined;
}

/** In each period, a warning is logged once, and at most `warningsMax` different ones are. */
const periodMs = 60_000;
const warningsMax = 10;
const next = "upgrade the machine with the older release; if both have the same, report this as a bug";

export class Rejections {
  readonly #ports: RejectionsPorts;
  readonly #logged = new Set<string>();
  #periodEndsAt = -Infinity;

  constructor(ports: RejectionsPorts) {
    this.#ports = ports;
  }

  /**
   * Logs a warning if `error` means that this node or `peer` (an ID or address) rejected a message, and then
   * returns a description for the user. Neither contains the rejected value, which may be a secret.
   */
  note(peer: string, kind: string, error: unknown): string | undefined {
    const isLocal = error instanceof WireError && (error.code === "mismatch" || error.code === "malformed");
    const isRemote = error instanceof TransportError && error.info.code === "remote";
    const field = isLocal || isRemote ? invalidFieldOf(error.message) : undefined;
    if (!isLocal && field === undefined) return undefined;
    const name = this.#ports.nameOf(peer) ?? peer;
    const message = isLocal ? "message rejected" : "a peer rejected a message from this node";
    if (this.#isDue(`${message} ${peer} ${kind}`))
      this.#ports.logger.warn(message, { peer: name, kind, field, next, logCode: "message-rejected" });
    const who = isLocal
      ? `this node rejects the messages of ${name}`
      : `${name} rejects this node's messages`;
    return `${who}, because ${field === undefined ? "they are malformed" : `the field ${field} is invalid`}; ${next}`;
  }

  #isDue(key: string): boolean {
    const now = this.#ports.clock.now();
    if (now >= this.#periodEndsAt) {
      this.#logged.clear();
      this.#periodEndsAt = now + periodMs;
    }
    if (this.#logged.has(key) || this.#logged.size >= warningsMax) return false;
    this.#logged.add(key);
    return true;
  }
}
