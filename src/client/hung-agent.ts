/**
 * An agent that stands still, because a signal stopped it or its machine has no breath left,
 * takes connections and never answers.
 */
import { AgentSilent } from "./failures.ts";
import type { Way } from "./ways.ts";
import { unqueuedFetch } from "./unqueued-fetch.ts";

/**
 * Some answers take long, such as that of a machine which leaves.
 * From then on the agent is asked whether it is there at all.
 */
const patienceMsDefault = 5_000;

/** The answer; rejects with `unreachable` when the agent says nothing to anybody. */
export async function unlessHung<T>(
  way: Way,
  answer: Promise<T>,
  patienceMs = patienceMsDefault,
): Promise<T> {
  for (;;) {
    const { promise: patience, resolve } = Promise.withResolvers<undefined>();
    const timer = setTimeout(() => resolve(undefined), patienceMs);
    try {
      const first = await Promise.race([answer.then((value) => ({ value })), patience]);
      if (first !== undefined) return first.value;
    } finally {
      clearTimeout(timer);
    }
    if (!(await isAwake(way, patienceMs)))
      throw new AgentSilent({
        code: "unreachable",
        message: `the agent on ${way.host ?? way.socketPath} takes connections and does not answer`,
        next: "muster.pid in its data directory names its process; when that goes on, what was asked for may still be done",
      });
  }
}

/** A stream may be quiet for any time, but only while its agent answers others. */
export function whileAwake(
  way: Way,
  body: ReadableStream<Uint8Array>,
  patienceMs = patienceMsDefault,
): ReadableStream<Uint8Array> {
  const reader = body.getReader();
  return new ReadableStream({
    async pull(controller) {
      const piece = await unlessHung(way, reader.read(), patienceMs).catch((error: unknown) => {
        reader.cancel().catch(() => {});
        throw error;
      });
      if (piece.done) controller.close();
      else controller.enqueue(piece.value);
    },
    cancel: (reason) => reader.cancel(reason),
  });
}

/** By socket. Hundreds of quiet logs share a question, and its answer for a fifth of the patience. */
const questions = new Map<string, Promise<boolean>>();

function isAwake(way: Way, patienceMs: number): Promise<boolean> {
  const { socketPath } = way;
  const known = questions.get(socketPath);
  if (known !== undefined) return known;
  const question = answers(way, patienceMs);
  questions.set(socketPath, question);
  void question.then(() => setTimeout(() => questions.delete(socketPath), patienceMs / 5).unref());
  return question;
}

async function answers({ socketPath, headers = {} }: Way, patienceMs: number): Promise<boolean> {
  const signal = AbortSignal.timeout(patienceMs);
  try {
    // Behind hundreds of slow requests this one would wait too, and call a busy agent hung.
    await (await unqueuedFetch("http://muster/v1/status", { unix: socketPath, headers, signal })).text();
    return true;
  } catch {
    // One that is gone breaks the connection, and with it the answer that is waited for.
    return !signal.aborted;
  }
}
