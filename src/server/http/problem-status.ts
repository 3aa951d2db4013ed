/** Maps problem codes to HTTP statuses. Clients should rely on the code in the body. */
import { formatRefusal } from "../../format/refusal.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError, type Problem, type ProblemCode } from "../../model/problems/problem.ts";

const statuses: Readonly<Record<ProblemCode, number>> = {
  "invalid-spec": 422,
  "invalid-request": 400,
  unauthorized: 401,
  forbidden: 403,
  "not-found": 404,
  "already-exists": 409,
  changed: 412,
  unplaceable: 409,
  "over-quota": 409,
  conflict: 409,
  "no-quorum": 503,
  "no-steward": 503,
  stopping: 503,
  unreachable: 502,
  "image-failed": 424,
  "too-many-requests": 429,
  unsupported: 501,
  internal: 500,
};

export function problemResponse(problem: Problem): Response {
  const status = statuses[problem.code];
  // A 401 response must name the authentication scheme (RFC 9110, 11.6.1).
  return Response.json(
    { problem },
    { status, headers: status === 401 ? { "www-authenticate": "Bearer" } : {} },
  );
}

/**
 * Returns the problem to send for an error. Anything other than a ProblemError becomes `internal`.
 *
 * When a cohort's state machine refuses a change, the refusal has a fixed text, which `formatRefusal` rewords
 * for users. The rewording must happen after redaction, because the redaction patterns match the fixed text.
 */
export function problemOf(error: unknown): Problem {
  if (error instanceof ProblemError) return formatRefusal(error.problem);
  return {
    code: "internal",
    message: `the agent failed: ${errorMessage(error)}`,
    next: "check the agent's log, and include it when you report this bug",
  };
}
