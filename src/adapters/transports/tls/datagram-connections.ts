/**
 * Datagrams without UDP. The sender opens a connection that carries only `datagram` frames, so that no
 * stream delays them. Replies return on the same connection.
 */
import type { Address } from "../../../ports/transport.ts";
import type { Connection } from "./connection.ts";
import type { DialEvents } from "./dial.ts";
import { FrameError, frameTypes } from "./frames.ts";

export interface DatagramConnectionsPorts {
  dial(address: Address, events: DialEvents): () => void;
  received(from: Address, bytes: Uint8Array): void;
}

interface PendingDial {
  readonly waiting: Uint8Array[];
  readonly startedAtMs: number;
  readonly cancel: () => void;
}

/** Prefix of the sender address of a datagram on an accepted connection. */
const replyPrefix = "connection#";
const waitingMax = 8;
const queuedBytesMax = 64 * 1024;
/** A dial starts again after this time, because the kernel retransmits a SYN less and less often. */
const redialMs = 4_000;
const idleMs = 120_000;

export class DatagramConnections {
  readonly #ports: DatagramConnectionsPorts;
  readonly #open = new Map<Address, Connection>();
  readonly #dials = new Map<Address, PendingDial>();
  #acceptedCount = 0;

  constructor(ports: DatagramConnectionsPorts) {
    this.#ports = ports;
  }

  has(address: Address): boolean {
    return this.#open.has(address);
  }

  /** Sends best-effort: a datagram is dropped if the connection is congested or cannot be opened. */
  send(to: Address, bytes: Uint8Array): void {
    const connection = this.#open.get(to);
    if (connection !== undefined) {
      if (connection.queuedBytes < queuedBytesMax) connection.send("urgent", frameTypes.datagram, 0, bytes);
    } else if (!to.startsWith(replyPrefix)) {
      const { waiting } = this.#dial(to);
      if (waiting.push(bytes) > waitingMax) waiting.shift();
    }
  }

  /** Takes over an accepted connection whose first frame was the datagram `first`. */
  accept(connection: Connection, first: Uint8Array): void {
    const from = `${replyPrefix}${++this.#acceptedCount}`;
    this.#adopt(from, connection);
    this.#ports.received(from, first);
  }

  sweep(nowMs: number): void {
    for (const connection of this.#open.values())
      if (nowMs - connection.usedAtMs > idleMs) connection.close("idle");
  }

  /** Closes all connections. A later datagram dials again. */
  close(): void {
    for (const { cancel } of this.#dials.values()) cancel();
    this.#dials.clear();
    for (const connection of this.#open.values()) connection.close("closed by this node");
  }

  #dial(to: Address): PendingDial {
    const known = this.#dials.get(to);
    const startedAtMs = performance.now();
    if (known !== undefined && startedAtMs - known.startedAtMs < redialMs) return known;
    known?.cancel();
    const waiting = known?.waiting ?? [];
    const cancel = this.#ports.dial(to, {
      connected: (connection) => {
        this.#dials.delete(to);
        this.#adopt(to, connection);
        for (const bytes of waiting) this.send(to, bytes);
      },
      failed: () => void this.#dials.delete(to),
    });
    const pending = { waiting, startedAtMs, cancel };
    this.#dials.set(to, pending);
    return pending;
  }

  #adopt(address: Address, connection: Connection): void {
    this.#open.set(address, connection);
    connection.setHandlers({
      message: ({ type, body }) => {
        if (type !== frameTypes.datagram)
          throw new FrameError(`unexpected frame type ${type} among datagrams`);
        this.#ports.received(address, body);
      },
      silent: () => connection.abort("the peer does not respond"),
      awake: () => undefined,
      closed: () => void this.#open.delete(address),
    });
  }
}
