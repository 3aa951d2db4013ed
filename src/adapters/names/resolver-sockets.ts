/**
 * Pool of client sockets for upstream DNS resolvers. Each socket has a random source port, and at most one
 * query in flight, with a random transaction ID.
 */
import type { udp } from "bun";
import type { Clock } from "../../ports/clock.ts";
import { framed, transactionIdOf, isResponseTo, unframed, withTransactionId } from "./dns-header.ts";

type Datagrams = udp.ConnectedSocket<"buffer">;

interface PooledSocket {
  readonly socket: Datagrams;
  readonly round: number;
  queries: number;
  /** Receives the response. Undefined while no query is in flight. */
  take: ((response: Uint8Array | undefined) => void) | undefined;
}

/** After this many queries, the socket is replaced to get a new source port. */
const queriesPerSocket = 100;
const idleSocketsMax = 16;

export class ResolverSockets {
  readonly #clock: Clock;
  readonly #options: { readonly port: number; readonly responseTimeoutMs: number };
  readonly #idle = new Map<string, PooledSocket[]>();
  /** Incremented by `close`, so that sockets that were in use at that time are not returned to the pool. */
  #generation = 0;

  constructor(
    ports: { readonly clock: Clock },
    options: { readonly port: number; readonly responseTimeoutMs: number },
  ) {
    this.#clock = ports.clock;
    this.#options = options;
  }

  /** Sends a query over UDP. Returns undefined on timeout or if the port is closed. */
  async queryUdp(resolver: string, packet: Uint8Array): Promise<Uint8Array | undefined> {
    const pooled = this.#idle.get(resolver)?.pop() ?? (await this.#open(resolver));
    if (pooled === undefined) return undefined;
    const id = randomId();
    const response = await new Promise<Uint8Array | undefined>((resolve) => {
      const cancel = this.#clock.at(this.#clock.now() + this.#options.responseTimeoutMs, () =>
        resolve(undefined),
      );
      pooled.take = (received) => {
        if (received !== undefined && !isResponseTo(received, id)) return;
        cancel();
        resolve(received);
      };
      try {
        pooled.socket.send(withTransactionId(packet, id));
      } catch {
        // The machine currently has no route to the resolver.
        pooled.take(undefined);
      }
    });
    pooled.take = undefined;
    this.#putBack(resolver, pooled, response !== undefined);
    return response === undefined ? undefined : withTransactionId(response, transactionIdOf(packet));
  }

  /** Sends a query over TCP, with a length prefix. */
  async queryTcp(resolver: string, packet: Uint8Array): Promise<Uint8Array | undefined> {
    const { port, responseTimeoutMs } = this.#options;
    const { promise, resolve } = Promise.withResolvers<Uint8Array | undefined>();
    const end = (): void => resolve(undefined);
    const cancel = this.#clock.at(this.#clock.now() + responseTimeoutMs, end);
    let received = new Uint8Array();
    const connecting = Bun.connect({
      hostname: resolver,
      port,
      socket: {
        open: (socket) => {
          socket.write(framed(packet));
        },
        data: (_socket, data) => {
          received = Buffer.concat([received, data]);
          const [response] = unframed(received).packets;
          if (response !== undefined) resolve(response);
        },
        close: end,
        error: end,
        connectError: end,
      },
    });
    connecting.catch(end);
    const response = await promise;
    cancel();
    connecting.then(
      (socket) => socket.end(),
      () => undefined,
    );
    return response;
  }

  close(): void {
    this.#generation += 1;
    for (const sockets of this.#idle.values()) for (const { socket } of sockets) socket.close();
    this.#idle.clear();
  }

  async #open(resolver: string): Promise<PooledSocket | undefined> {
    const slot: { line?: PooledSocket } = {};
    try {
      const socket = await Bun.udpSocket({
        // The default would be an IPv4 socket.
        hostname: resolver.includes(":") ? "::" : "0.0.0.0",
        connect: { hostname: resolver, port: this.#options.port },
        socket: {
          data: (_socket, response) => slot.line?.take?.(response),
          // The resolver's port is closed.
          error: () => slot.line?.take?.(undefined),
        },
      });
      return (slot.line = { socket, round: this.#generation, queries: 0, take: undefined });
    } catch {
      return undefined;
    }
  }

  #putBack(resolver: string, pooled: PooledSocket, hasReplied: boolean): void {
    pooled.queries += 1;
    const idle = this.#idle.get(resolver) ?? [];
    // Close the socket after a timeout, so that a late response cannot be mistaken for the next query's.
    const isSpent = pooled.queries >= queriesPerSocket || pooled.round !== this.#generation;
    if (!hasReplied || isSpent || idle.length >= idleSocketsMax) {
      pooled.socket.close();
      return;
    }
    idle.push(pooled);
    this.#idle.set(resolver, idle);
  }
}

function randomId(): number {
  return crypto.getRandomValues(new Uint16Array(1))[0] ?? 0;
}
