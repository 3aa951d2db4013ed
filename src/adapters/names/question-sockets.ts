/** The UDP and TCP listeners on port 53 in one network namespace. */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import type { TCPSocketListener } from "bun";
import type { HeldQuestion, Within } from "./question-holder.ts";
import { listenForStreams } from "./stream-questions.ts";

/** Handles a query. Resolves with undefined to send no response. Never rejects. */
export type AnswerPacket = (
  packet: Uint8Array,
  from: string,
  isStream: boolean,
) => Promise<Uint8Array | undefined>;

export interface QuestionSocketsOptions {
  readonly hostname: string;
  readonly port: number;
  readonly within: Within;
}

/** Absorbs queries while the agent is busy. The kernel may cap this size. */
const bufferBytes = 1024 * 1024;

export class QuestionSockets {
  readonly #answer: AnswerPacket;
  readonly #datagrams: Socket;
  #streams: TCPSocketListener<unknown> | undefined;
  #isClosed = false;

  private constructor(answer: AnswerPacket) {
    this.#answer = answer;
    this.#datagrams = createSocket({
      type: "udp4",
      // The holder's socket is bound to the same port.
      reuseAddr: true,
      recvBufferSize: bufferBytes,
      // A synchronous lookup makes `bind` run inside the namespace. Otherwise it would run later, in the host
      // namespace.
      lookup: (address, _options, found) => found(null, address, 4),
    });
  }

  static async open(answer: AnswerPacket, options: QuestionSocketsOptions): Promise<QuestionSockets> {
    const { hostname, port, within } = options;
    const sockets = new QuestionSockets(answer);
    const datagrams = sockets.#datagrams;
    datagrams.on("message", (packet, from) => sockets.take({ packet, ...from }));
    const listening = once(datagrams, "listening");
    within(() => {
      // The address is assigned to the namespace only after the server listens. Until then, it is routed to
      // the host.
      writeFileSync("/proc/sys/net/ipv4/ip_nonlocal_bind", "1");
      datagrams.bind(port, hostname);
    });
    await listening;
    // Ignore send errors, for example if the client has gone.
    datagrams.on("error", () => {});
    try {
      sockets.#streams = within(() =>
        listenForStreams({ hostname, port }, async (packet, from) => answer(packet, from, true)),
      );
    } catch (error) {
      sockets.close();
      throw error;
    }
    return sockets;
  }

  /** Responds to a UDP query from this socket or from the holder's. */
  take({ packet, address, port }: HeldQuestion): void {
    void this.#answer(packet, address, false).then((answer) => {
      if (answer !== undefined && !this.#isClosed) this.#datagrams.send(answer, port, address);
    });
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#datagrams.close();
    this.#streams?.stop(true);
  }
}
