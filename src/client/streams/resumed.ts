/** A stream of the API that goes on when it breaks: at the next machine where the client has several, else at the same agent. */
import { ProblemError } from "../../model/problem.ts";
import { AgentUnreachable, Interrupted } from "../failures.ts";
import type { MusterClient } from "../muster-client.ts";
import { sleep } from "../sleep.ts";
import type { Way } from "../ways.ts";

export interface Resuming {
  /** Ends the stream quietly. */
  readonly signal: AbortSignal;
  /** Told of each attempt that fails, before the next one. What it throws ends the stream. `way`: undefined when none opened. */
  readonly onBreak?: (failure: AgentUnreachable | ProblemError, way: Way | undefined) => void;
  /** Told when the first item comes, and the first after each break. */
  readonly onHeard?: () => void;
}

export interface Source<T> {
  /** Called for each attempt: it goes on after what was taken so far. When it ends without an error, so does the whole. */
  readonly open: (signal: AbortSignal) => AsyncIterable<T>;
  /** So long without an item counts as a break. Undefined: the stream may be silent. */
  readonly silenceMs?: number;
}

/** Drawn by chance, so that the readers of a dead machine do not come to the next one all at once. */
const pauseMs = { least: 200, most: 1_000 };

/** Another attempt may fare better. */
const passing: ReadonlySet<string> = new Set(["unreachable", "stopping", "too-many-requests", "internal"]);

/** Throws a refusal that no other attempt would mend, such as `forbidden`. */
export async function* resumed<T>(
  client: Pick<MusterClient, "way" | "passOver">,
  source: Source<T>,
  { signal, onBreak, onHeard }: Resuming,
): AsyncGenerator<T> {
  let isHeard = false;
  while (!signal.aborted) {
    let way: Way | undefined;
    try {
      way = await client.way();
      let isFirst = true;
      for await (const item of attempt(source, isHeard, signal)) {
        if (isFirst) {
          // The request itself may have passed over a machine.
          way = await client.way();
          onHeard?.();
          [isFirst, isHeard] = [false, true];
        }
        yield item;
      }
      return;
    } catch (error) {
      if (signal.aborted || error instanceof Interrupted) return;
      const isPassing = error instanceof ProblemError && passing.has(error.problem.code);
      if (!isPassing && !(error instanceof AgentUnreachable)) throw error;
      onBreak?.(error, way);
      if (way !== undefined) client.passOver(way);
    }
    const drawnMs = pauseMs.least + Math.random() * (pauseMs.most - pauseMs.least);
    await sleep(drawnMs, signal);
  }
}

/** The time that the caller takes over an item is no silence. */
async function* attempt<T>(
  { open, silenceMs }: Source<T>,
  isAgain: boolean,
  signal: AbortSignal,
): AsyncGenerator<T> {
  const over = new AbortController();
  const listen = (times = 1) =>
    silenceMs === undefined ? undefined : setTimeout(() => over.abort(), times * silenceMs);
  // The very first answer gets as long as any other request: a busy agent is no reason for a command to fail.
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
    message: "the agent has fallen silent",
    next: "muster status says whether it is back; then ask again",
  });
}
