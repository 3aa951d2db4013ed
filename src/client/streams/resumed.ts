/**
 * Reconnects a broken API stream: to the next machine if the client has several, otherwise to the same agent.
 */
import { ProblemError } from "../../model/problems/problem.ts";
import { AgentUnreachable, Interrupted } from "../failures.ts";
import { sleep } from "../sleep.ts";
import type { AgentConnection } from "../connection/connector.ts";
import type { Resuming } from "../connection/failover.ts";

export interface Source<T> {
  /**
   * Called for each attempt, and must resume after the items delivered so far. If the returned iterable ends
   * without an error, the whole stream ends.
   */
  readonly open: (signal: AbortSignal) => AsyncIterable<T>;
  /** Idle time after which the stream counts as broken. If undefined, the stream may be idle indefinitely. */
  readonly silenceMs?: number;
}

/**
 * Range of the random retry delay. The jitter keeps the clients of a dead node from all reconnecting at the
 * same moment.
 */
const pauseMs = { least: 200, most: 1_000 };

/** Transient errors, which are retried. */
const transientCodes: ReadonlySet<string> = new Set([
  "unreachable",
  "stopping",
  "too-many-requests",
  "internal",
]);

/** Yields items across reconnects. Throws permanent errors, such as `forbidden`. */
export async function* resumed<T>(
  client: { connection(): Promise<AgentConnection>; passOver(connection: AgentConnection): void },
  source: Source<T>,
  { signal, onBreak, onReceived }: Resuming,
): AsyncGenerator<T> {
  let hasReceived = false;
  while (!signal.aborted) {
    let connection: AgentConnection | undefined;
    try {
      connection = await client.connection();
      let isFirst = true;
      for await (const item of attempt(source, hasReceived, signal)) {
        if (isFirst) {
          // Read the connection again, because the request may have failed over to another machine.
          connection = await client.connection();
          onReceived?.();
          [isFirst, hasReceived] = [false, true];
        }
        yield item;
      }
      return;
    } catch (error) {
      if (signal.aborted || error instanceof Interrupted) return;
      const isPassing = error instanceof ProblemError && transientCodes.has(error.problem.code);
      if (!isPassing && !(error instanceof AgentUnreachable)) throw error;
      onBreak?.(error, connection);
      if (connection !== undefined) client.passOver(connection);
    }
    const drawnMs = pauseMs.least + Math.random() * (pauseMs.most - pauseMs.least);
    await sleep(drawnMs, signal);
  }
}

/** Runs one attempt. The idle timer is paused while the caller processes an item. */
async function* attempt<T>(
  { open, silenceMs }: Source<T>,
  isAgain: boolean,
  signal: AbortSignal,
): AsyncGenerator<T> {
  const over = new AbortController();
  const listen = (times = 1) =>
    silenceMs === undefined ? undefined : setTimeout(() => over.abort(), times * silenceMs);
  // The first response of the first attempt gets three times the idle timeout, so that a busy agent does not
  // fail the command.
  let timer = listen(isAgain ? 1 : 3);
  try {
    for await (const item of open(AbortSignal.any([signal, over.signal]))) {
      clearTimeout(timer);
      yield item;
      timer = listen();
    }
    if (!over.signal.aborted) return;
  } finally {
    clearTimeout(timer);
    over.abort();
  }
  throw new ProblemError({
    code: "unreachable",
    message: "the agent has stopped responding",
    next: "check with muster status that the agent is back, then try again",
  });
}
