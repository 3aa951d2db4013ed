/**
 * Relays an exec, attach or port-forward session with a process on another node. Input and output travel as
 * messages over one stream between the two nodes.
 */
import * as v from "valibot";
import type { ExecSession } from "../../model/container/exec.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Duplex } from "../../ports/transport.ts";
import { execInputSchema, execOutputSchema } from "../../wire/rpc/streams.ts";
import { MessageStream } from "../peers/message-stream.ts";
import { asUnreachable, problemFrom } from "./failures.ts";
import { fitted } from "../../wire/encoding/fit.ts";
import { problemSchema } from "../../wire/schemas/domain.ts";

/**
 * Time to wait for a kill message to take effect. The message queues behind pending input, so it may be
 * delayed. After this timeout the stream is aborted, which also kills the process.
 */
const killTimeoutMs = 2_000;
/**
 * Interval at which the replica's node checks that the client is still connected, while the process is not
 * reading its input.
 */
const probeIntervalMs = 1_000;

/** Opens the client side of a session. Rejects with the problem if the session cannot start. */
export async function openSession(clock: Clock, duplex: Duplex, nodeName: string): Promise<ExecSession> {
  const stream = new MessageStream(duplex);
  const messages = stream.messages();
  try {
    const first = await messages.next();
    if (first.done === true)
      throw new ProblemError({
        code: "unreachable",
        message: "the replica's node closed the session before the session started",
      });
    const started = v.parse(execOutputSchema, first.value);
    if (started.kind === "problem") throw new ProblemError(started.problem);
  } catch (error) {
    stream.abort();
    throw error;
  }
  return remoteSession(clock, stream, messages, nodeName);
}

/** Serves a session on the replica's node. Any failure is sent to the client as a problem. */
export async function serveSession(
  clock: Clock,
  duplex: Duplex,
  begin: () => Promise<ExecSession>,
): Promise<void> {
  const stream = new MessageStream(duplex);
  let session: ExecSession | undefined;
  try {
    session = await begin();
    const running = session;
    await stream.send({ kind: "started" });
    void feedSession(clock, stream, running);
    for await (const { stream: name, data } of running.output)
      await stream.send({ kind: "output", stream: name, data });
    await stream.send({ kind: "exit", code: await running.exitCode });
    await stream.finish();
  } catch (error) {
    session?.kill();
    await stream.send({ kind: "problem", problem: fitted(problemSchema, problemFrom(error)) }).then(
      () => stream.finish(),
      () => duplex.abort(),
    );
  }
}

/** Forwards client messages to the process, and kills the process if the client disconnects. */
async function feedSession(clock: Clock, stream: MessageStream, session: ExecSession): Promise<void> {
  try {
    for await (const message of stream.messages()) {
      const input = v.parse(execInputSchema, message);
      if (input.kind === "input") await awaitWrite(clock, stream, session, session.write(input.data));
      else if (input.kind === "end") await awaitWrite(clock, stream, session, session.closeInput());
      else if (input.kind === "resize") session.resize(input.columns, input.rows);
      else if (input.kind === "signal") session.signal?.(input.signal);
      else session.kill();
    }
  } catch {
    session.kill();
  }
}

/**
 * Waits until the process has consumed a write. As with a pipe, input that the process never reads is
 * discarded.
 * The stream is not read during the wait, so a disconnected client would go unnoticed. Empty messages are
 * therefore sent to the client periodically, and the process is killed if a send fails.
 */
async function awaitWrite(
  clock: Clock,
  stream: MessageStream,
  session: ExecSession,
  taken: Promise<void>,
): Promise<void> {
  const nothing = { kind: "output", stream: "stdout", data: new Uint8Array() };
  const scheduleProbe = (): (() => void) =>
    clock.at(clock.now() + probeIntervalMs, () => {
      cancel = scheduleProbe();
      stream.send(nothing).catch(() => {
        cancel();
        session.kill();
      });
    });
  let cancel = scheduleProbe();
  await taken.catch(() => undefined);
  cancel();
}

function remoteSession(
  clock: Clock,
  stream: MessageStream,
  messages: AsyncGenerator<unknown>,
  nodeName: string,
): ExecSession {
  const exit = Promise.withResolvers<number>();
  // An unhandled rejection would crash the agent if the stream breaks while no caller awaits the exit code.
  exit.promise.catch(() => {});
  const abortSoon = (): void => void clock.at(clock.now() + killTimeoutMs, () => stream.abort());
  const output = async function* (): AsyncGenerator<{ stream: "stdout" | "stderr"; data: Uint8Array }> {
    try {
      for await (const message of messages) {
        const frame = v.parse(execOutputSchema, message);
        if (frame.kind === "output" && frame.data.length > 0)
          yield { stream: frame.stream, data: frame.data };
        if (frame.kind === "exit") return exit.resolve(frame.code);
        if (frame.kind === "problem") throw new ProblemError(frame.problem);
      }
      throw new ProblemError({
        code: "unreachable",
        message: "lost the connection to the replica's node during the exec session",
      });
    } catch (error) {
      const failure = asUnreachable("the command", nodeName, error);
      exit.reject(failure);
      throw failure;
    } finally {
      // Close this side too: a connection allows a limited number of streams, and a stream counts until both
      // sides have closed it.
      void stream.finish().catch(() => undefined);
      abortSoon();
    }
  };
  const send = (message: unknown): void => void stream.send(message).catch(() => stream.abort());
  return {
    output: output(),
    write: async (data) => stream.send({ kind: "input", data }),
    closeInput: async () => stream.send({ kind: "end" }),
    resize: (columns, rows) => send({ kind: "resize", columns, rows }),
    signal: (signal) => send({ kind: "signal", signal }),
    kill: () => {
      send({ kind: "kill" });
      abortSoon();
    },
    exitCode: exit.promise,
  };
}
