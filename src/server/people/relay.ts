/**
 * Takes a caller's connections and joins each to the HTTP server behind. That server neither counts connections nor
 * bounds them; here they are counted, and all of them can be cut, whatever they carry.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { Problem } from "../../model/problem.ts";

/** So many connections beyond the bound are told why, for so long; further ones are closed without a word. */
const refusedMax = 16;
const refusedMs = 1_000;

export interface RelayOptions {
  /** The socket of the HTTP server. */
  readonly target: string;
  readonly connectionsMax: number;
  /** A bound that it shares with other relays is reached. */
  readonly isFull?: () => boolean;
  /** What a connection beyond the bound is told. */
  readonly tooMany: () => Problem;
}

export class Relay {
  readonly #options: RelayOptions;
  readonly #server: Server;
  /** Each of the person's connections, with its own to the server. */
  readonly #joined = new Map<Socket, Socket>();
  readonly #refused = new Set<Socket>();

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#server = createServer((socket) => this.#take(socket));
  }

  async listen(path: string): Promise<void> {
    await once(this.#server.listen(path), "listening");
    // A connection that cannot be accepted is that caller's failure, and none of the agent.
    this.#server.on("error", () => {});
  }

  get connections(): number {
    return this.#joined.size;
  }

  /** Ends all connections that there are. */
  cut(): void {
    for (const socket of [...this.#joined].flat()) socket.destroy();
    for (const socket of this.#refused) socket.destroy();
  }

  /** Takes no new connections, and resolves when the last one has ended. */
  close(): Promise<void> {
    return new Promise((resolve) => this.#server.close(() => resolve()));
  }

  #take(outer: Socket): void {
    outer.on("error", () => outer.destroy());
    if (this.#joined.size >= this.#options.connectionsMax || this.#options.isFull?.() === true)
      return this.#refuse(outer);
    const inner = connect(this.#options.target);
    this.#joined.set(outer, inner);
    // The server's last words are still passed on, such as a refusal of an upload that it has not read.
    inner.on("error", () => outer.destroySoon());
    inner.on("end", () => outer.destroySoon());
    outer.on("close", () => {
      this.#joined.delete(outer);
      inner.destroy();
    });
    outer.pipe(inner).pipe(outer);
  }

  #refuse(socket: Socket): void {
    if (this.#refused.size >= refusedMax) return void socket.destroy();
    this.#refused.add(socket);
    const timer = setTimeout(() => socket.destroy(), refusedMs);
    socket.on("close", () => {
      clearTimeout(timer);
      this.#refused.delete(socket);
    });
    const body = JSON.stringify({ problem: this.#options.tooMany() });
    const head = [
      "HTTP/1.1 429 Too Many Requests",
      "Content-Type: application/json",
      `Content-Length: ${Buffer.byteLength(body)}`,
      "Connection: close",
    ];
    socket.resume().end(`${head.join("\r\n")}\r\n\r\n${body}`);
  }
}
