/** The UDP and TCP listeners on port 53 in one network namespace. */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import type { TCPSocketListener } from "bun";
import type { HeldQuery, Within } from "./query-holder.ts";
import { listenTcp } from "./dns-over-tcp.ts";

/** Handles a query. Resolves with undefined to send no response. Never rejects. */
export type QueryHandler = (
  packet: Uint8Array,
  from: string,
  isStream: boolean,
) => Promise<Uint8Array | undefined>;

export interface DnsSocketsOptions {
  readonly hostname: string;
  readonly port: number;
  readonly within: Within;
}

/**
 * Size of the UDP receive buffer, which queues queries while the agent is busy. The kernel may cap this size.
 */
const bufferBytes = 1024 * 1024;

export class DnsSockets {
  readonly #handler: QueryHandler;
  readonly #datagrams: Socket;
  #streams: TCPSocketListener<unknown> | undefined;
  #isClosed = false;

  private constructor(handler: QueryHandler) {
    this.#handler = handler;
    this.#datagrams = createSocket({
      type: "udp4",
      // The socket that buffers queries during an agent restart (query-holder.ts) is bound to the same port.
      reuseAddr: true,
      recvBufferSize: bufferBytes,
      // A synchronous lookup makes `bind` run inside the fabric's network namespace. With an asynchronous
      // one, `bind` would run later, in the host namespace.
      lookup: (address, _options, found) => found(null, address, 4),
    });
  }

  static async open(handler: QueryHandler, options: DnsSocketsOptions): Promise<DnsSockets> {
    const { hostname, port, within } = options;
    const sockets = new DnsSockets(handler);
    const datagrams = sockets.#datagrams;
    datagrams.on("message", (packet, from) => sockets.respond({ packet, ...from }));
    const listening = once(datagrams, "listening");
    within(() => {
      // Allow binding to an address that the network namespace does not have yet. The fabric gets the address
      // only after this server listens, and until then routes it to the host.
      writeFileSync("/proc/sys/net/ipv4/ip_nonlocal_bind", "1");
      datagrams.bind(port, hostname);
    });
    await listening;
    // Ignore send errors, for example if the client has gone.
    datagrams.on("error", () => {});
    try {
      sockets.#streams = within(() =>
        listenTcp({ hostname, port }, async (packet, from) => handler(packet, from, true)),
      );
    } catch (error) {
      sockets.close();
      throw error;
    }
    return sockets;
  }

  /**
   * Responds to a UDP query that was received on this socket, or buffered while no agent was running
   * (query-holder.ts).
   */
  respond({ packet, address, port }: HeldQuery): void {
    void this.#handler(packet, address, false).then((response) => {
      if (response !== undefined && !this.#isClosed) this.#datagrams.send(response, port, address);
    });
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#datagrams.close();
    this.#streams?.stop(true);
  }
}
