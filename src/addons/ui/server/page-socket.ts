/** The server side of one WebSocket to a page, with backpressure. */
import type { ServerWebSocket } from "bun";
import type { StreamMessage, WatchMessage } from "../page-messages.ts";

/**
 * Number of unsent bytes above which a page counts as too slow (`isBehind`). Log streams then pause, and the
 * page gets no watch events until it has caught up.
 */
const behindBytes = 1024 * 1024;

export class PageSocket {
  /** Handles a message from the page. If the handler throws, the stream ends. */
  onMessage: (data: string | Uint8Array) => void = () => {};
  readonly #socket: Pick<ServerWebSocket, "send" | "close" | "getBufferedAmount">;
  readonly #closed = new AbortController();
  #drain = Promise.withResolvers<void>();

  constructor(socket: Pick<ServerWebSocket, "send" | "close" | "getBufferedAmount">) {
    this.#socket = socket;
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  get unsentBytes(): number {
    return this.#socket.getBufferedAmount();
  }

  get isBehind(): boolean {
    return this.unsentBytes > behindBytes;
  }

  send(data: string | Uint8Array): void {
    if (!this.closed.aborted) this.#socket.send(data);
  }

  sendJson(message: StreamMessage | WatchMessage): void {
    this.send(JSON.stringify(message));
  }

  async untilCaughtUp(): Promise<void> {
    while (!this.closed.aborted && this.isBehind) await this.#drain.promise;
  }

  onDrain(): void {
    this.#drain.resolve();
    this.#drain = Promise.withResolvers<void>();
  }

  /** Closes the socket. Must also be called when the page has closed the socket. */
  close(): void {
    if (this.closed.aborted) return;
    this.#closed.abort();
    this.#socket.close();
    this.onDrain();
  }
}
