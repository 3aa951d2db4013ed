/** The client side of an exec session: an ExecSession over a WebSocket. */
import { resolve } from "node:path";
import type { ExecSession } from "../model/container/exec.ts";
import { ProblemError, type Problem } from "../model/problems/problem.ts";
import {
  decodeFrame,
  encodeFrame,
  framePieces,
  inputWindowBytes,
  type ExecFrame,
} from "../api/exec-frames.ts";
import type { AgentConnection } from "./connection/connector.ts";

const unreadBytesMax = 1024 * 1024;

interface OutputChunk {
  readonly stream: "stdout" | "stderr";
  readonly data: Uint8Array;
}

/**
 * Opens the session. Resolves when the process has started, and rejects with the agent's problem if the
 * process cannot start. Rejects with the error from `unreachable` only if the request has not been sent.
 */
export function openSession(
  { socketPath, headers = {} }: AgentConnection,
  path: string,
  request: object,
  unreachable: () => Error,
): Promise<ExecSession> {
  // Make the socket path absolute, because the first segment of a relative path would be parsed as the URL's
  // host.
  const socket = new WebSocket(`ws+unix://${resolve(socketPath)}:${path}`, { headers });
  socket.binaryType = "arraybuffer";
  const started = Promise.withResolvers<ExecSession>();
  const session = new RemoteExec(socket);
  const refuse = (): void => started.reject(unreachable());
  socket.addEventListener("error", refuse);
  socket.addEventListener("open", () => {
    socket.removeEventListener("error", refuse);
    socket.send(JSON.stringify(request));
  });
  socket.addEventListener("message", (event) => {
    const data: unknown = event.data;
    if (data instanceof ArrayBuffer) {
      session.accept(new Uint8Array(data));
      return;
    }
    const message: { started?: true; problem?: Problem } = JSON.parse(String(data));
    if (message.problem === undefined) started.resolve(session);
    else {
      const error = new ProblemError(message.problem);
      started.reject(error);
      session.end(error);
    }
  });
  socket.addEventListener("close", () => {
    const error = new ProblemError({
      code: "unreachable",
      message: "the agent closed the session before the command exited",
    });
    started.reject(error);
    session.end(error);
  });
  return started.promise;
}

class RemoteExec implements ExecSession {
  readonly exitCode: Promise<number>;
  readonly #socket: WebSocket;
  readonly #exit = Promise.withResolvers<number>();
  #chunks: OutputChunk[] = [];
  #unreadBytes = 0;
  #hasBackpressure = false;
  #unacknowledgedBytes = 0;
  #ended: { readonly error?: Error } | undefined;
  /**
   * Wakes waiting readers and writers. Resolved and replaced whenever a frame arrives or the session ends.
   */
  #arrival = Promise.withResolvers<void>();

  constructor(socket: WebSocket) {
    this.#socket = socket;
    this.exitCode = this.#exit.promise;
    // Avoid an unhandled rejection if the caller never awaits the exit code.
    this.exitCode.catch(() => undefined);
  }

  accept(bytes: Uint8Array): void {
    const frame = decodeFrame(bytes);
    if (frame === undefined) return;
    switch (frame.kind) {
      case "stdout":
      case "stderr":
        this.#chunks.push({ stream: frame.kind, data: frame.data });
        this.#unreadBytes += frame.data.length;
        if (this.#hasBackpressure && this.#unreadBytes > unreadBytesMax) this.#socket.pause();
        break;
      case "credit":
        this.#unacknowledgedBytes -= frame.bytes;
        break;
      case "exit":
        this.#ended = {};
        this.#exit.resolve(frame.code);
        break;
      default:
        return;
    }
    this.#wake();
  }

  end(error: Error): void {
    if (this.#ended !== undefined) return;
    this.#ended = { error };
    this.#exit.reject(error);
    this.#wake();
  }

  get output(): AsyncIterable<OutputChunk> {
    return this.#read();
  }

  async *#read(): AsyncGenerator<OutputChunk> {
    for (;;) {
      const chunks = this.#chunks;
      this.#chunks = [];
      this.#unreadBytes = 0;
      if (this.#socket.isPaused) this.#socket.resume();
      yield* chunks;
      if (this.#chunks.length > 0) continue;
      if (this.#ended?.error !== undefined) throw this.#ended.error;
      if (this.#ended !== undefined) return;
      await this.#arrival.promise;
    }
  }

  async write(data: Uint8Array): Promise<void> {
    for (const piece of framePieces(data)) {
      while (this.#ended === undefined && this.#unacknowledgedBytes + piece.length > inputWindowBytes)
        await this.#arrival.promise;
      if (this.#ended !== undefined) return;
      this.#unacknowledgedBytes += piece.length;
      this.#send({ kind: "stdin", data: piece });
    }
  }

  async closeInput(): Promise<void> {
    this.#send({ kind: "stdin-end" });
  }

  enableBackpressure(): void {
    this.#hasBackpressure = true;
  }

  resize(columns: number, rows: number): void {
    this.#send({ kind: "resize", columns, rows });
  }

  signal(signal: number): void {
    this.#send({ kind: "signal", signal });
  }

  /** The agent kills the process when the connection closes. */
  kill(): void {
    this.#socket.close();
  }

  #send(frame: ExecFrame): void {
    if (this.#ended === undefined && this.#socket.readyState === WebSocket.OPEN)
      this.#socket.send(encodeFrame(frame));
  }

  #wake(): void {
    const arrival = this.#arrival;
    this.#arrival = Promise.withResolvers<void>();
    arrival.resolve();
  }
}
