/**
 * Client sockets for upstream resolvers. Each has one query in flight, with a random transaction ID and
 * source port.
 */
import type { udp } from "bun";
import type { Clock } from "../../ports/clock.ts";
import { framed, idOf, isAnswerTo, unframed, withId } from "./packet-head.ts";

type Datagrams = udp.ConnectedSocket<"buffer">;

interface Line {
  readonly socket: Datagrams;
  readonly round: number;
  questions: number;
  /** Receives the response. Undefined while no query is in flight. */
  take: ((answer: Uint8Array | undefined) => void) | undefined;
}

/** After this many queries, the socket is replaced to get a new source port. */
const questionsPerSocket = 100;
const idleSocketsMax = 16;

export class ResolverSockets {
  readonly #clock: Clock;
  readonly #options: { readonly port: number; readonly answerTimeoutMs: number };
  readonly #idle = new Map<string, Line[]>();
  /** Generation of the reusable sockets. Sockets opened before `close` are not reused. */
  #round = 0;

  constructor(
    ports: { readonly clock: Clock },
    options: { readonly port: number; readonly answerTimeoutMs: number },
  ) {
    this.#clock = ports.clock;
    this.#options = options;
  }

  /** Sends a query over UDP. Returns undefined on timeout or if the port is closed. */
  async askByDatagram(resolver: string, packet: Uint8Array): Promise<Uint8Array | undefined> {
    const line = this.#idle.get(resolver)?.pop() ?? (await this.#open(resolver));
    if (line === undefined) return undefined;
    const id = randomId();
    const answer = await new Promise<Uint8Array | undefined>((resolve) => {
      const cancel = this.#clock.at(this.#clock.now() + this.#options.answerTimeoutMs, () =>
        resolve(undefined),
      );
      line.take = (given) => {
        if (given !== undefined && !isAnswerTo(given, id)) return;
        cancel();
        resolve(given);
      };
      try {
        line.socket.send(withId(packet, id));
      } catch {
        // The machine currently has no route to the resolver.
        line.take(undefined);
      }
    });
    line.take = undefined;
    this.#putBack(resolver, line, answer !== undefined);
    return answer === undefined ? undefined : withId(answer, idOf(packet));
  }

  /** Sends a query over TCP, with a length prefix. */
  async askByStream(resolver: string, packet: Uint8Array): Promise<Uint8Array | undefined> {
    const { port, answerTimeoutMs } = this.#options;
    const { promise, resolve } = Promise.withResolvers<Uint8Array | undefined>();
    const end = (): void => resolve(undefined);
    const cancel = this.#clock.at(this.#clock.now() + answerTimeoutMs, end);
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
          const [answer] = unframed(received).packets;
          if (answer !== undefined) resolve(answer);
        },
        close: end,
        error: end,
        connectError: end,
      },
    });
    connecting.catch(end);
    const answer = await promise;
    cancel();
    connecting.then(
      (socket) => socket.end(),
      () => undefined,
    );
    return answer;
  }

  close(): void {
    this.#round += 1;
    for (const lines of this.#idle.values()) for (const { socket } of lines) socket.close();
    this.#idle.clear();
  }

  async #open(resolver: string): Promise<Line | undefined> {
    const told: { line?: Line } = {};
    try {
      const socket = await Bun.udpSocket({
        // The default would be an IPv4 socket.
        hostname: resolver.includes(":") ? "::" : "0.0.0.0",
        connect: { hostname: resolver, port: this.#options.port },
        socket: {
          data: (_socket, answer) => told.line?.take?.(answer),
          // The resolver's port is closed.
          error: () => told.line?.take?.(undefined),
        },
      });
      return (told.line = { socket, round: this.#round, questions: 0, take: undefined });
    } catch {
      return undefined;
    }
  }

  #putBack(resolver: string, line: Line, hasAnswered: boolean): void {
    line.questions += 1;
    const idle = this.#idle.get(resolver) ?? [];
    // Close the socket after a timeout, so that a late response cannot be mistaken for the next query's.
    const isSpent = line.questions >= questionsPerSocket || line.round !== this.#round;
    if (!hasAnswered || isSpent || idle.length >= idleSocketsMax) {
      line.socket.close();
      return;
    }
    idle.push(line);
    this.#idle.set(resolver, idle);
  }
}

function randomId(): number {
  return crypto.getRandomValues(new Uint16Array(1))[0] ?? 0;
}
