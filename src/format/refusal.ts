/**
 * Plain English for the refusals that a cohort computes when it applies a request. A refusal is stored in the
 * replicated state as the request's response. The API returns its shown text.
 */
import { createParser } from "../model/causes/parse.ts";
import { requestRows } from "../model/causes/rows/requests.ts";
import { showCause } from "../model/causes/show.ts";
import { causeCodes } from "../model/causes/table.ts";
import type { Problem } from "../model/problems/problem.ts";

const parseRefusal = createParser(causeCodes.filter((code) => code in requestRows));

/** Returns a stored refusal in plain English. The text of any other problem is unchanged. */
export function formatRefusal(problem: Problem): Problem {
  const { message, next } = problem;
  return {
    ...problem,
    message: formatRefusalMessage(message),
    ...(next === undefined ? {} : { next: formatRefusalMessage(next) }),
  };
}

/** Like `formatRefusal`, for a message alone. */
export function formatRefusalMessage(message: string): string {
  return showCause(parseRefusal(message));
}
