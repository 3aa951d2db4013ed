/** One WebSocket of a page, as the code behind it sees it. */
import type { ServerWebSocket } from "bun";
import type { StreamMessage, WatchMessage } from "../page-messages.ts";

/** With so much unsent a page is behind: logs wait for it, and the watch leaves out what changes meanwhile. */
const behindBytes = 1024 * 1024;

export class PageSocket {
  /** Gets what the page sends. What it throws ends the stream. */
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

  tell(message: StreamMessage | WatchMessage): void {
    this.send(JSON.stringify(message));
  }

  async untilCaughtUp(): Promise<void> {
    while (!this.closed.aborted && this.isBehind) await this.#drain.promise;
  }

  noteDrain(): void {
    this.#drain.resolve();
    this.#drain = Promise.withResolvers<void>();
  }

  /** Also for a socket that the page has closed. */
  close(): void {
    if (this.closed.aborted) return;
    this.#closed.abort();
    this.#socket.close();
    this.noteDrain();
  }
}
