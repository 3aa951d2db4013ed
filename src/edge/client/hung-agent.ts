/**
 * An agent that stands still, because a signal stopped it or its machine has no breath left,
 * takes connections and never answers.
 */
import { ProblemError } from "../../model/problem.ts";

/**
 * Some answers take long, such as that of a machine which leaves.
 * From then on the agent is asked whether it is there at all.
 */
const patienceMsDefault = 5_000;

/** The answer; rejects with `unreachable` when the agent says nothing to anybody. */
export async function unlessHung<T>(
  socketPath: string,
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
    if (!(await isAwake(socketPath, patienceMs)))
      throw new ProblemError({
        code: "unreachable",
        message: `the agent on ${socketPath} takes connections and does not answer`,
        next: "muster.pid in its data directory names its process; when that goes on, what was asked for may still be done",
      });
  }
}

async function isAwake(socketPath: string, patienceMs: number): Promise<boolean> {
  try {
    await fetch("http://muster/v1/status", { unix: socketPath, signal: AbortSignal.timeout(patienceMs) });
    return true;
  } catch (error) {
    // One that is gone breaks the connection, and with it the answer that is waited for.
    return !(error instanceof Error && error.name === "TimeoutError");
  }
}
