import { AgentUnreachable, CommandFailure } from "../../../client/failures.ts";
import { ProblemError } from "../../../model/problem.ts";

/** What the agent or the way to it says, in one line. Anything else is a bug, and is thrown on. */
export function failureWords(error: unknown): string {
  if (!(
    error instanceof ProblemError ||
    error instanceof AgentUnreachable ||
    error instanceof CommandFailure
  ))
    throw error;
  const { message, next } = error.problem;
  return next === undefined ? message : `${message}; ${next}`;
}
