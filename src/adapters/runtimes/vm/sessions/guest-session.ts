/** The host's side of an exec or copy session. session-script.ts describes the protocol. */
import type { Socket } from "node:net";
import type { ExecSession } from "../../../../model/container/exec.ts";
import type { Clock } from "../../../../ports/clock.ts";
import { ChunkQueue } from "../../monitored/sessions/chunk-queue.ts";
import { guestTimeoutMs } from "../guest/control-channel.ts";
import { FramedStream } from "./framed-stream.ts";

export interface SessionSockets {
  readonly stdout: Socket;
  readonly stderr: Socket;
  readonly stdin: Socket | undefined;
}

/** Reading pauses at this much unread output, or this many unread chunks, which blocks the process. */
const unreadMax = { bytes: 1024 * 1024, chunks: 4_096 };
/** The limit on bytes outside the markers, which earlier sessions and leftover children produce. */
const strayBytesMax = 16 * 1024 * 1024;
const flushMs = 1_000;
const killTimeoutMs = 10_000;
const killedExitCode = 137;
const endOfTransmission = Uint8Array.of(4);

export class GuestSession implements ExecSession {
  readonly output: ChunkQueue = new ChunkQueue(() => this.#taken());
  readonly exitCode: Promise<number>;
  /** Resolves to false if the session ends before the guest has accepted it. */
  readonly accepted: Promise<boolean>;
  readonly #sockets: SessionSockets;
  readonly #clock: Clock;
  readonly #isTerminal: boolean;
  readonly #streams: { readonly stdout: FramedStream; readonly stderr: FramedStream };
  readonly #exit = Promise.withResolvers<number>();
  readonly #acceptance = Promise.withResolvers<boolean>();
  readonly #timers = new Map<string, () => void>();
  #unreadChunks = 0;
  #strayBytes = 0;
  #isInputClosed = false;
  #isOver = false;

  constructor(
    sockets: SessionSockets,
    clock: Clock,
    options: { readonly marker: Buffer; readonly isTerminal: boolean },
  ) {
    this.#sockets = sockets;
    this.#clock = clock;
    this.#isTerminal = options.isTerminal;
    this.#streams = { stdout: new FramedStream(options.marker), stderr: new FramedStream(options.marker) };
    this.exitCode = this.#exit.promise;
    this.accepted = this.#acceptance.promise;
    for (const name of ["stdout", "stderr"] as const)
      sockets[name].on("data", (chunk: Buffer) => this.#receive(name, chunk)).on("close", () => this.abort());
    sockets.stdin?.on("data", (chunk: Buffer) => this.#countStray(chunk.length));
    // QEMU closes the socket once it has passed all input to the guest.
    sockets.stdin?.on("close", () => {
      if (this.#isInputClosed && !this.#isOver) sockets.stderr.write("eof\n");
    });
    this.#after("accept", guestTimeoutMs, () => this.abort());
  }

  readonly write = async (data: Uint8Array): Promise<void> => {
    const { stdin } = this.#sockets;
    if (stdin?.writable !== true) return;
    const { promise, resolve } = Promise.withResolvers<unknown>();
    stdin.once("close", resolve).write(Uint8Array.from(data), resolve);
    await promise;
    stdin.off("close", resolve);
  };

  readonly closeInput = async (): Promise<void> => {
    if (this.#isTerminal) return this.write(endOfTransmission);
    if (this.#timers.has("kill")) return;
    this.#isInputClosed = true;
    this.#sockets.stdin?.end();
  };

  readonly resize = (columns: number, rows: number): void => {
    const { stdout } = this.#sockets;
    if (this.#isTerminal && !this.#isOver && !stdout.writableNeedDrain)
      stdout.write(`resize ${rows} ${columns}\n`);
  };

  readonly kill = (): void => {
    if (this.#isOver || this.#timers.has("kill")) return;
    this.#sockets.stdout.write("kill\n");
    this.#after("kill", killTimeoutMs, () => this.abort());
  };

  /** Disconnects, which makes the guest kill the process if it still runs. */
  abort(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const cancel of this.#timers.values()) cancel();
    const { stdout, stderr, stdin } = this.#sockets;
    for (const socket of [stdout, stderr, stdin]) socket?.destroy();
    this.output.end();
    this.#acceptance.resolve(false);
    this.#exit.resolve(this.#streams.stdout.exitCode ?? killedExitCode);
  }

  #receive(name: "stdout" | "stderr", chunk: Buffer): void {
    if (this.#isOver) return;
    const stream = this.#streams[name];
    const data = stream.push(chunk);
    this.#deliver(name, data);
    if (stream.exitCode !== undefined) this.#sockets[name].pause();
    this.#flushLater(name);
    this.#countStray(chunk.length - data.length);
    const both = Object.values(this.#streams);
    if (both.every(({ hasBegun }) => hasBegun)) {
      this.#timers.get("accept")?.();
      this.#acceptance.resolve(true);
    }
    if (both.every(({ exitCode }) => exitCode !== undefined)) this.abort();
  }

  #flushLater(name: "stdout" | "stderr"): void {
    this.#after(name, flushMs, () => {
      if (this.#sockets[name].isPaused()) this.#flushLater(name);
      else this.#deliver(name, this.#streams[name].flush());
    });
  }

  #deliver(name: "stdout" | "stderr", data: Uint8Array): void {
    if (data.length === 0) return;
    this.output.push({ stream: this.#isTerminal ? "stdout" : name, data });
    this.#unreadChunks += 1;
    if (this.output.bytes > unreadMax.bytes || this.#unreadChunks > unreadMax.chunks)
      this.#sockets[name].pause();
  }

  #taken(): void {
    this.#unreadChunks -= 1;
    if (this.#unreadChunks > 0 || this.#isOver) return;
    for (const name of ["stdout", "stderr"] as const)
      if (this.#streams[name].exitCode === undefined) this.#sockets[name].resume();
  }

  #countStray(bytes: number): void {
    this.#strayBytes += bytes;
    if (this.#strayBytes > strayBytesMax) this.abort();
  }

  #after(timer: string, delayMs: number, action: () => void): void {
    this.#timers.get(timer)?.();
    this.#timers.set(timer, this.#clock.at(this.#clock.now() + delayMs, action));
  }
}
