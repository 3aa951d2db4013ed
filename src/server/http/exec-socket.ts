/**
 * The server side of an exec session: forwards WebSocket frames to a process, and sends the process's output
 * back as frames.
 */
import type { ExecSession } from "../../model/container/exec.ts";
import type { Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import {
  decodeFrame,
  encodeFrame,
  framePieces,
  inputWindowBytes,
  type ExecFrame,
} from "../../api/exec-frames.ts";
import { problemOf } from "./problem-status.ts";

/** The part of a WebSocket that the session needs. Bun's ServerWebSocket satisfies it. */
export interface ExecPeer {
  /** Returns -1 if the data was buffered because of backpressure, and 0 if it was dropped. */
  send(data: string | Uint8Array<ArrayBuffer>): number;
  close(code: number, reason: string): void;
}

/** Starts the session that the client's first WebSocket message requests. */
export type BeginSession = (json: string) => Promise<Outcome<ExecSession, Problem>>;

type Phase =
  | { readonly kind: "waiting" }
  | { readonly kind: "starting" }
  | { readonly kind: "running"; readonly session: ExecSession }
  | { readonly kind: "closed" };

export class ExecSocket {
  readonly #begin: BeginSession;
  readonly #started = Promise.withResolvers<Problem | undefined>();
  #phase: Phase = { kind: "waiting" };
  #input: Promise<void> = Promise.resolve();
  #inputBytes = 0;
  #hasInputEnded = false;
  #drained: (() => void) | undefined;
  #revoked: AbortSignal | undefined;
  readonly #disconnected = new AbortController();

  constructor(begin: BeginSession) {
    this.#begin = begin;
  }

  /**
   * Resolves with undefined when the session has started, or with the problem that prevented the start. Never
   * resolves if the client sends no message.
   */
  get started(): Promise<Problem | undefined> {
    return this.#started.promise;
  }

  /** Closes the session when the signal aborts, and sends the abort reason to the peer. */
  closeOnAbort(revoked: AbortSignal): void {
    this.#revoked = revoked;
  }

  async message(peer: ExecPeer, data: string | Uint8Array): Promise<void> {
    if (this.#phase.kind === "closed") return;
    if (this.#phase.kind === "waiting" && typeof data === "string") {
      this.#phase = { kind: "starting" };
      await this.#start(peer, data);
      return;
    }
    const frame = typeof data === "string" ? undefined : decodeFrame(data);
    if (
      this.#phase.kind === "running" &&
      frame !== undefined &&
      this.#accept(peer, this.#phase.session, frame)
    )
      return;
    this.#refuse(
      peer,
      new ProblemError({
        code: "invalid-request",
        message: "unexpected WebSocket message for the current state of this session",
      }),
    );
  }

  /** Called when the peer can accept more data. */
  drain(): void {
    this.#drained?.();
    this.#drained = undefined;
  }

  closed(): void {
    this.#disconnected.abort();
    if (this.#phase.kind === "running") this.#phase.session.kill();
    this.#phase = { kind: "closed" };
    this.drain();
  }

  async #start(peer: ExecPeer, json: string): Promise<void> {
    try {
      const revoked = this.#revoked;
      revoked?.throwIfAborted();
      const end = (): void => this.#refuse(peer, revoked?.reason);
      revoked?.addEventListener("abort", end, { signal: this.#disconnected.signal });
      const started = await this.#begin(json);
      if (!started.ok) throw new ProblemError(started.error);
      this.#started.resolve(undefined);
      // The peer may have disconnected while the process was starting.
      if (this.#isClosed()) {
        started.value.kill();
        return;
      }
      this.#phase = { kind: "running", session: started.value };
      peer.send(JSON.stringify({ started: true }));
      await this.#pump(peer, started.value);
    } catch (error) {
      this.#started.resolve(problemOf(error));
      this.#refuse(peer, error);
    }
  }

  async #pump(peer: ExecPeer, session: ExecSession): Promise<void> {
    for await (const { stream, data } of session.output)
      for (const piece of framePieces(data)) {
        if (this.#isClosed()) return;
        const drained = new Promise<void>((resolve) => {
          this.#drained = resolve;
        });
        if (peer.send(encodeFrame({ kind: stream, data: piece })) === -1) await drained;
      }
    const code = await session.exitCode;
    if (this.#isClosed()) return;
    peer.send(encodeFrame({ kind: "exit", code }));
    this.#phase = { kind: "closed" };
    peer.close(1000, "");
  }

  #isClosed(): boolean {
    return this.#phase.kind === "closed";
  }

  #accept(peer: ExecPeer, session: ExecSession, frame: ExecFrame): boolean {
    switch (frame.kind) {
      case "stdin": {
        const bytes = frame.data.length;
        // Skip empty frames. They would not count against the flow-control window, so a client could queue
        // any number of them.
        if (bytes === 0) return true;
        this.#inputBytes += bytes;
        if (this.#inputBytes > inputWindowBytes) return false;
        // Copy the data, because the socket reuses the frame's buffer after this call returns.
        const data = frame.data.slice();
        this.#queueInput(async () => {
          await session.write(data);
          this.#inputBytes -= bytes;
          if (!this.#isClosed()) peer.send(encodeFrame({ kind: "credit", bytes }));
        });
        return true;
      }
      case "stdin-end":
        if (!this.#hasInputEnded) this.#queueInput(() => session.closeInput());
        this.#hasInputEnded = true;
        return true;
      case "signal":
        session.signal?.(frame.signal);
        return true;
      case "resize":
        session.resize(frame.columns, frame.rows);
        return true;
      default:
        return false;
    }
  }

  /**
   * Queues a write to the process's stdin. Write errors are ignored: as with a pipe, input is discarded once
   * the process stops reading, and the exit code reports the outcome.
   */
  #queueInput(step: () => Promise<void>): void {
    this.#input = this.#input.then(step).catch(() => undefined);
  }

  #refuse(peer: ExecPeer, error: unknown): void {
    if (this.#phase.kind === "closed") return;
    if (this.#phase.kind === "running") this.#phase.session.kill();
    this.#phase = { kind: "closed" };
    peer.send(JSON.stringify({ problem: problemOf(error) }));
    peer.close(1011, "problem");
  }
}
