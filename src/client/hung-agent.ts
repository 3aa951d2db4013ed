/**
 * Detects a hung agent. An agent that is stopped by a signal, or whose machine is overloaded, accepts
 * connections but never responds.
 */
import { AgentSilent } from "./failures.ts";
import type { Way } from "./ways.ts";
import { unqueuedFetch } from "./unqueued-fetch.ts";

/**
 * Time after which a pending request triggers a liveness probe. It is not a timeout, because some requests
 * are slow, such as leaving the fleet.
 */
const patienceMsDefault = 5_000;

/** Returns the response, or rejects with `unreachable` if the agent also ignores a liveness probe. */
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
        message: `the agent on ${way.host ?? way.socketPath} accepts connections but does not answer`,
        next: "its process id is in muster.pid in its data directory; if the process resumes, the request may still be applied",
      });
  }
}

/** Wraps a stream so that it may be idle for any time, but fails if its agent stops responding to probes. */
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

/**
 * Liveness probes by socket. Hundreds of idle log streams share one probe, whose result is cached for a fifth
 * of the probe timeout.
 */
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
    // Bypass the fetch queue. Behind hundreds of slow requests, the probe would time out and report a busy
    // agent as hung.
    await (await unqueuedFetch("http://muster/v1/status", { unix: socketPath, headers, signal })).text();
    return true;
  } catch {
    // An agent that exited is not hung. Its connection breaks, which also fails the pending request.
    return !signal.aborted;
  }
}
