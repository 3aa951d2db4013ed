/** A server's WebSocket as a stream of binary messages, with backpressure in both directions. */
import { addAbortListener } from "node:events";
import type { ServerWebSocket, WebSocketHandler } from "bun";

export interface MessageSocket {
  /** Ends when the socket has closed, and all messages are read. */
  readonly messages: AsyncIterable<Uint8Array>;
  readonly closed: AbortSignal;
  /** Queues the message at once, and resolves when there is room for another. */
  send(message: Uint8Array): Promise<void>;
}

/** A request's result that continues on a WebSocket. The socket closes when `run` settles. */
export interface SocketUpgrade {
  readonly protocol: string;
  run(socket: MessageSocket): Promise<void>;
}

const messageBytesMax = 1024 * 1024;
const unreadMessagesMax = 8;
const pongMs = 5_000;
const lingerMs = 5_000;

/** Calls `end` shortly after the socket has closed, so that the last input can still take effect. */
export function afterInput({ closed }: MessageSocket, end: () => void): void {
  addAbortListener(closed, () => setTimeout(end, lingerMs).unref());
}

export const socketHandler: WebSocketHandler<UpgradedSocket> = {
  maxPayloadLength: messageBytesMax,
  // Above its limit, Bun would otherwise drop messages silently.
  closeOnBackpressureLimit: true,
  idleTimeout: 0,
  open: (socket) => void socket.data.open(socket),
  message: (socket, data) => socket.data.receive(Buffer.from(data)),
  drain: (socket) => socket.data.wake(),
  pong(socket) {
    if (socket.data.isClosing) socket.close(1000);
  },
  close: (socket) => socket.data.finished.abort(),
};

export class UpgradedSocket implements MessageSocket {
  readonly messages = this.#read();
  /** Aborts when the socket has closed. Aborting it closes the socket. */
  readonly finished: AbortController;
  readonly closed: AbortSignal;
  isClosing = false;
  readonly #upgrade: SocketUpgrade;
  readonly #unread: Uint8Array[] = [];
  #socket: ServerWebSocket<UpgradedSocket> | undefined;
  #change = Promise.withResolvers<void>();

  constructor(upgrade: SocketUpgrade, finished: AbortController) {
    this.#upgrade = upgrade;
    this.finished = finished;
    this.closed = finished.signal;
  }

  async open(socket: ServerWebSocket<UpgradedSocket>): Promise<void> {
    if (this.closed.aborted) return socket.terminate();
    this.#socket = socket;
    // A paused socket reads neither the client's pings nor its end. A pong satisfies the one and detects the other.
    const timer = setInterval(() => (this.isClosing ? socket.ping() : socket.pong()), pongMs);
    this.closed.addEventListener("abort", () => {
      clearInterval(timer);
      if (socket.readyState === WebSocket.OPEN) socket.terminate();
      this.wake();
    });
    const [{ status }] = await Promise.allSettled([this.#upgrade.run(this)]);
    if (status === "rejected") return socket.terminate();
    // Bun closes the TCP connection without waiting for the client. A slow client's next ping would then cause a
    // reset, which discards the output in transit. The answer to this ping shows that the client has read it all.
    this.isClosing = true;
    socket.resume();
    socket.ping();
  }

  receive(message: Uint8Array): void {
    if (this.isClosing) return;
    if (this.#unread.push(message) > unreadMessagesMax) this.#socket?.pause();
    this.wake();
  }

  wake(): void {
    this.#change.resolve();
    this.#change = Promise.withResolvers();
  }

  async send(message: Uint8Array): Promise<void> {
    this.#socket?.send(message);
    while (!this.closed.aborted && (this.#socket?.getBufferedAmount() ?? 0) > 0) await this.#change.promise;
  }

  async *#read(): AsyncGenerator<Uint8Array> {
    while (!this.closed.aborted || this.#unread.length > 0) {
      const message = this.#unread.shift();
      if (message !== undefined) yield message;
      else {
        this.#socket?.resume();
        await this.#change.promise;
      }
    }
  }
}
