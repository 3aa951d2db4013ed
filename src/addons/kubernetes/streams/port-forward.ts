/**
 * Port forwarding over SPDY in a WebSocket. For each TCP connection, the client opens an `error` stream and then
 * a `data` stream with the same `requestid`. Without flow control, a stalled connection delays the others.
 */
import { addAbortListener } from "node:events";
import type { ExecSession } from "../../../model/container/exec.ts";
import { statusOf } from "../responses.ts";
import type { MessageSocket } from "./message-socket.ts";
import { SpdyDecoder, SpdyEncoder, SpdyError, spdyLimits, type SpdyFrame } from "./spdy.ts";

export const spdyProtocol = "SPDY/3.1+portforward.k8s.io";

export interface Forwarder {
  connect(port: number): Promise<ExecSession>;
  /** Counts a connection against the caller's limit, and returns a function that undoes the count. */
  acquireSlot(): () => void;
}

interface Connection {
  /** Resolves to undefined if the connection fails. */
  readonly session: PromiseWithResolvers<ExecSession | undefined>;
  readonly ended: AbortController;
}

export class PortForward {
  readonly #socket: MessageSocket;
  readonly #forwarder: Forwarder;
  readonly #encoder = new SpdyEncoder();
  /** The request IDs of the error streams that have no data stream yet. */
  readonly #unpaired = new Map<number, string>();
  /** The connections by their data stream. */
  readonly #connections = new Map<number, Connection>();
  #lastStream = 0;

  constructor(socket: MessageSocket, forwarder: Forwarder) {
    this.#socket = socket;
    this.#forwarder = forwarder;
  }

  /** Resolves when the socket closes. Rejects with SpdyError if the client breaks the protocol. */
  async run(): Promise<void> {
    const decoder = new SpdyDecoder();
    addAbortListener(this.#socket.closed, () => {
      for (const { ended } of this.#connections.values()) ended.abort();
    });
    for await (const message of this.#socket.messages)
      for (const frame of decoder.push(message)) if (!this.#socket.closed.aborted) await this.#handle(frame);
  }

  async #handle(frame: SpdyFrame): Promise<void> {
    if (frame.kind === "ping") return this.#socket.send(this.#encoder.ping(frame.id));
    if (frame.kind === "open") await this.#open(frame.stream, frame.headers);
    const connection = this.#connections.get(frame.stream);
    if (frame.kind === "reset") {
      this.#unpaired.delete(frame.stream);
      return connection?.ended.abort();
    }
    if (frame.kind === "data") await (await connection?.session.promise)?.write(frame.data);
    if (frame.isLast) await (await connection?.session.promise)?.closeInput();
  }

  #open(stream: number, headers: ReadonlyMap<string, string>): Promise<void> {
    if (stream <= this.#lastStream) throw new SpdyError("stream IDs must increase");
    this.#lastStream = stream;
    const [type, request = ""] = [headers.get("streamtype"), headers.get("requestid")];
    if (type === "error" && 2 * (this.#unpaired.size + this.#connections.size) < spdyLimits.streams) {
      this.#unpaired.set(stream, request);
      return this.#socket.send(this.#encoder.reply(stream));
    }
    const [errorStream] = [...this.#unpaired].find(([, id]) => id === request) ?? [];
    if (type !== "data" || errorStream === undefined) return this.#socket.send(this.#encoder.refuse(stream));
    this.#unpaired.delete(errorStream);
    const replied = this.#socket.send(this.#encoder.reply(stream));
    void this.#forward(stream, errorStream, Number(headers.get("port")));
    return replied;
  }

  async #forward(stream: number, errorStream: number, port: number): Promise<void> {
    const connection: Connection = { session: Promise.withResolvers(), ended: new AbortController() };
    this.#connections.set(stream, connection);
    let session: ExecSession | undefined;
    let failure = "";
    try {
      addAbortListener(connection.ended.signal, this.#forwarder.acquireSlot());
      session = await this.#forwarder.connect(port);
      session.enableBackpressure?.();
      addAbortListener(connection.ended.signal, () => session?.kill());
      connection.session.resolve(session);
      for await (const { data } of session.output) await this.#socket.send(this.#encoder.data(stream, data));
    } catch (error) {
      // kubectl exits when it receives an error, which one broken connection does not justify.
      if (session === undefined) failure = statusOf(error).message ?? "";
    }
    connection.session.resolve(undefined);
    connection.ended.abort();
    this.#connections.delete(stream);
    await this.#socket.send(this.#encoder.data(errorStream, Buffer.from(failure), true));
    await this.#socket.send(this.#encoder.data(stream, Buffer.of(), true));
  }
}
