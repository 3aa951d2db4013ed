import { AgentUnreachable, CommandFailure } from "../../../client/failures.ts";
import { ProblemError } from "../../../model/problems/problem.ts";

/** Formats an agent or connection error as one line. Any other error is a bug, and is rethrown. */
export function formatFailure(error: unknown): string {
  if (!(
    error instanceof ProblemError ||
    error instanceof AgentUnreachable ||
    error instanceof CommandFailure
  ))
    throw error;
  const { message, next } = error.problem;
  return next === undefined ? message : `${message}; ${next}`;
}
