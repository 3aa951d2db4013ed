/** Parses an agent's responses, and builds the errors for truncated ones. */
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { AgentUnresponsive, AgentUnreachable, Interrupted } from "../failures.ts";
import type { AgentConnection } from "../connection/connector.ts";
import { errorCode } from "../../model/error-message.ts";

export function valueIn<T>(line: string): T {
  const value: T & { readonly problem?: Problem } = JSON.parse(line);
  if (value.problem !== undefined) throw new ProblemError(value.problem);
  return value;
}

/** Returns the problem in a response body, or undefined if the body is not an agent's error. */
export function ownProblemIn(text: string): Problem | undefined {
  try {
    const { problem }: { problem?: Problem } = JSON.parse(text);
    return typeof problem?.message === "string" ? problem : undefined;
  } catch {
    return undefined;
  }
}

/** Reads a whole body, and throws a user-facing error in place of Bun's. */
export function bodyOf(response: Response, signal: AbortSignal | undefined): Promise<Uint8Array> {
  return response.bytes().catch((cause: unknown) => {
    if (signal?.aborted !== true) throwTruncated(cause);
    throw new Interrupted("interrupted before the agent responded", { cause });
  });
}

/** Returns the error to throw for an unsuccessful response. */
export async function refusalIn(
  connection: AgentConnection,
  response: Response,
  signal?: AbortSignal,
): Promise<Error> {
  const text = new TextDecoder().decode(await bodyOf(response, signal));
  const problem = ownProblemIn(text);
  if (connection.refusalOf !== undefined) return connection.refusalOf(response, problem);
  const message = `the agent responded with status ${response.status} and an unexpected body: ${text.slice(0, 200)}`;
  return new ProblemError(problem ?? { code: "internal", message });
}

/**
 * Yields the chunks of a response body. If the body is truncated, calls `fail`, which throws a user-facing
 * error in place of Bun's.
 */
export async function* completeBody(
  body: AsyncIterable<Uint8Array>,
  fail: (cause: unknown) => never,
): AsyncGenerator<Uint8Array> {
  try {
    yield* body;
  } catch (error) {
    fail(error);
  }
}

export function throwTruncated(cause: unknown): never {
  throw new AgentUnresponsive(
    {
      code: "unreachable",
      message: "the agent exited before it finished responding",
      next: "check with muster status that the agent is back, then try again",
    },
    { cause },
  );
}

export function brokenCopy(cause: unknown): ProblemError {
  return new ProblemError(
    {
      code: "unreachable",
      message: "the connection was lost before the copy was complete",
      next: "run the copy again; the agent's log on the replica's node may say why",
    },
    { cause },
  );
}

export function isReset(error: unknown): boolean {
  const cause = error instanceof AgentUnreachable ? error.cause : undefined;
  return errorCode(cause) === "ECONNRESET";
}

/** Returns the error handler for an image archive that ends early. */
export function brokenSave(signal: AbortSignal): (cause: unknown) => never {
  return (cause) => {
    if (signal.aborted) throw new Interrupted("interrupted before the archive was complete", { cause });
    const message = "the connection was lost before the archive was complete";
    const next = "try again; the agent's log may say why";
    throw new ProblemError({ code: "unreachable", message, next }, { cause });
  };
}
