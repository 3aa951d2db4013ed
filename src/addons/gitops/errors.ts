/** Classifies the errors of a round, and formats them for the status. */
import { CommandFailure } from "../../client/failures.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError, hasUnknownOutcome } from "../../model/problems/problem.ts";

/** Limits that keep the status within one store value. */
export const lineLengthMax = 400;
export const linesMax = 50;

export function shortened(lines: readonly string[]): string[] {
  return lines.slice(0, linesMax).map((line) => line.slice(0, lineLengthMax));
}

const refusingCodes: readonly string[] = [
  "invalid-spec",
  "invalid-request",
  "forbidden",
  "over-quota",
  "unplaceable",
  "unsupported",
  "not-found",
  "conflict",
];

export function isCausedByCommit(error: unknown): boolean {
  if (error instanceof AggregateError) return error.errors.every(isCausedByCommit);
  return (
    error instanceof CommandFailure ||
    (error instanceof ProblemError && refusingCodes.includes(error.problem.code) && !hasUnknownOutcome(error))
  );
}

/** Continues a long error on a second line, so that the command at its end is not cut off. */
function wrapped(line: string): readonly string[] {
  const at = line.length > lineLengthMax ? line.lastIndexOf("; ", lineLengthMax) : -1;
  return shortened(at < 0 ? [line] : [line.slice(0, at), line.slice(at + 2)]);
}

export function linesOf(error: unknown): readonly string[] {
  if (error instanceof AggregateError) return error.errors.flatMap(linesOf);
  const {
    message,
    places = [],
    next,
  } = error instanceof ProblemError || error instanceof CommandFailure
    ? error.problem
    : { message: errorMessage(error), places: [], next: undefined };
  const placed = places.map(({ file, line, column, path, message: cause }) =>
    [[file, line, column].filter(Boolean).join(":"), path, cause].filter(Boolean).join(": "),
  );
  return placed.length > 0
    ? placed.flatMap(wrapped)
    : [[message.slice(0, lineLengthMax), next].filter(Boolean).join("; ")];
}
