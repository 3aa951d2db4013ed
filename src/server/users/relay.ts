/**
 * A proxy between a caller's socket and the HTTP server. The HTTP server neither counts nor limits
 * connections. The relay does both, and can close all connections, including WebSockets.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { Problem } from "../../model/problems/problem.ts";
import type { ApiServer } from "../http/requests.ts";

/**
 * Up to `refusedMax` connections over the limit get an error response and stay open for `refusedMs`. Any
 * further connection is closed without a response.
 */
const refusedMax = 16;
const refusedMs = 1_000;

export interface RelayOptions {
  /** The socket of the HTTP server. */
  readonly target: string;
  readonly connectionsMax: number;
  /** Returns whether a limit shared with other relays has been reached. */
  readonly isFull?: () => boolean;
  /** Returns the error for a connection over the limit. */
  readonly tooMany: () => Problem;
}

export class Relay {
  readonly #options: RelayOptions;
  readonly #server: Server;
  /** Maps each client connection to its connection to the HTTP server. */
  readonly #connections = new Map<Socket, Socket>();
  readonly #refused = new Set<Socket>();

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#server = createServer((socket) => this.#accept(socket));
  }

  async listen(path: string): Promise<void> {
    await once(this.#server.listen(path), "listening");
    // A failed accept affects only that client, and must not crash the agent.
    this.#server.on("error", () => {});
  }

  get connections(): number {
    return this.#connections.size;
  }

  /**
   * Closes the relay and its HTTP server. New connections are refused at once. Requests in flight get `graceMs`
   * after `graceStart` has resolved.
   */
  async close(server: ApiServer, graceMs: number, graceStart?: Promise<void>): Promise<void> {
    const ended = Promise.all([new Promise((resolve) => this.#server.close(resolve)), server.stop(false)]);
    await graceStart;
    const { promise: graceOver, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, graceMs);
    await Promise.race([ended, graceOver]);
    clearTimeout(timer);
    for (const socket of [...[...this.#connections].flat(), ...this.#refused]) socket.destroy();
    void server.stop(true);
  }

  #accept(client: Socket): void {
    client.on("error", () => client.destroy());
    if (this.#connections.size >= this.#options.connectionsMax || this.#options.isFull?.() === true)
      return this.#refuse(client);
    const upstream = connect(this.#options.target);
    this.#connections.set(client, upstream);
    // `destroySoon` first flushes the server's final bytes to the client, such as the rejection of an upload
    // that the server did not read.
    upstream.on("error", () => client.destroySoon());
    upstream.on("end", () => client.destroySoon());
    client.on("close", () => {
      this.#connections.delete(client);
      upstream.destroy();
    });
    client.pipe(upstream).pipe(client);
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
