/**
 * Datagram keys during a key rotation. Nodes get the new key at different times, so this node keeps
 * encrypting ("sealing") with the old key for a while, and accepts the old key for even longer. Two nodes
 * that have both keys can always communicate.
 */
import type { NodeId } from "../../../model/ids.ts";
import { defined } from "../../../model/assert.ts";
import { DatagramOpener, DatagramSealer, type DatagramKind, type OpenedDatagram } from "./datagram-seal.ts";

/**
 * Delay before encrypting with a new key. Each node gets the key in a single RPC, so all running nodes have
 * the key well before the delay ends.
 */
export const sealsAfterMs = 5_000;
/** How long the old key is accepted. Other nodes may have received the new key later than this one. */
export const opensUntilMs = 2 * sealsAfterMs;

interface Generation {
  readonly sealer: DatagramSealer;
  readonly opener: DatagramOpener;
  readonly sealsFromMs: number;
  opensUntilMs: number;
}

export class DatagramKeys {
  readonly #sender: { readonly sender: NodeId; readonly bootMs: number };
  /** Newest first, and never empty. */
  #generations: readonly Generation[];

  constructor(options: { readonly sender: NodeId; readonly bootMs: number; readonly fleetKey: Uint8Array }) {
    const { fleetKey, ...sender } = options;
    this.#sender = sender;
    this.#generations = [this.#generation(fleetKey, -Infinity)];
  }

  /** Adds a new key. The old one stays valid for a while. */
  change(fleetKey: Uint8Array, nowMs: number): void {
    for (const earlier of this.#generations)
      earlier.opensUntilMs = Math.min(earlier.opensUntilMs, nowMs + opensUntilMs);
    this.#generations = [this.#generation(fleetKey, nowMs + sealsAfterMs), ...this.#generations];
  }

  seal(kind: DatagramKind, payload: Uint8Array, nowMs: number): Uint8Array {
    const current = this.#generations.find(({ sealsFromMs }) => sealsFromMs <= nowMs);
    return defined(current, "a key that is in use").sealer.seal(kind, payload);
  }

  /**
   * Decrypts a datagram with any key that is still accepted. Returns undefined if it is forged, corrupt,
   * replayed or from another fleet.
   */
  open(datagram: Uint8Array, nowMs: number): OpenedDatagram | undefined {
    if (this.#generations.some((one) => one.opensUntilMs <= nowMs))
      this.#generations = this.#generations.filter((one) => one.opensUntilMs > nowMs);
    for (const { opener } of this.#generations) {
      const opened = opener.open(datagram, nowMs);
      if (opened !== undefined) return opened;
    }
    return undefined;
  }

  #generation(fleetKey: Uint8Array, sealsFromMs: number): Generation {
    return {
      sealer: new DatagramSealer({ ...this.#sender, fleetKey }),
      opener: new DatagramOpener({ fleetKey }),
      sealsFromMs,
      opensUntilMs: Infinity,
    };
  }
}
