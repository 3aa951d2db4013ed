/** The API's error type: what is wrong, where, and what to do next. */
import type { Advice } from "./advice.ts";
import type { WriteResponse } from "../cohort/write-response.ts";
import { ok, refused, type Outcome } from "../outcome.ts";

export const problemCodes = [
  "invalid-spec",
  "invalid-request",
  "unauthorized",
  "forbidden",
  "not-found",
  "already-exists",
  "changed",
  "unplaceable",
  "over-quota",
  "no-quorum",
  "no-steward",
  "unreachable",
  "image-failed",
  "conflict",
  "too-many-requests",
  "stopping",
  "unsupported",
  "internal",
] as const;
export type ProblemCode = (typeof problemCodes)[number];

/** A position in a user's file. Lines and columns count from 1. */
export interface FilePlace {
  readonly file?: string;
  readonly line?: number;
  readonly column?: number;
  /** Field path such as `ports[0].container`. */
  readonly path?: string;
}

export interface Problem {
  readonly code: ProblemCode;
  /** One sentence: what is wrong. */
  readonly message: string;
  readonly places?: readonly (FilePlace & { readonly message: string })[];
  /** One sentence: what to do next. */
  readonly next?: string;
  /** The commands that the problem suggests, in structured form. */
  readonly helps?: readonly Advice[];
  /** The request's route does not exist, because the agent and the caller are from different releases. */
  readonly isUnknownRoute?: true;
  /** A snapshot or a restore was refused or stopped for lack of disk space. */
  readonly lacksRoom?: true;
  /** The change may have taken effect, or may still do so. After an error without this field or `stored`, it never will. */
  readonly isOutcomeUnknown?: true;
  /** The change is stored, but an ingress has not confirmed its restrictions. */
  readonly stored?: WriteResponse;
}

/**
 * Marks a problem whose change may have taken effect, and says so in its message. The problem's own text must
 * neither claim that nothing changed, nor advise a repeat that is not safe.
 */
export function withUnknownOutcome(problem: Problem): Problem {
  if (problem.isOutcomeUnknown === true) return problem;
  const message = `${problem.message}; the change may have been applied, or may still take effect`;
  return { ...problem, message, isOutcomeUnknown: true };
}

/**
 * Marks the refusal of a later attempt or step, because an earlier one may have taken effect. The doubt goes
 * into `next`, since redaction and rewording match whole messages.
 */
export function afterUnknownAttempt(problem: Problem, attempt = "an earlier attempt"): Problem {
  if (problem.isOutcomeUnknown === true) return problem;
  const reason = problem.message.replace(/[;,] (and )?nothing was (changed|removed)/, "");
  const message = reason.replace(/ was not (created|removed)/, " may not have been $1");
  const next = `${attempt} may have been applied, or may still take effect: check before you retry`;
  return { ...withNext(problem, next), message, isOutcomeUnknown: true };
}

/** Returns the problem with its hint replaced by `next`. */
export function withNext<Base extends Omit<Problem, "code">>(problem: Base, next: string) {
  const { helps: _helps, ...rest } = problem;
  return { ...rest, next };
}

/**
 * Wraps a Problem as an exception, for cases where a return value would have to pass through many callers.
 */
export class ProblemError extends Error {
  override readonly name = "ProblemError";
  readonly problem: Problem;
  constructor(problem: Problem, options?: { cause?: unknown }) {
    super(problem.message, options);
    this.problem = problem;
  }
}

/** Returns whether a caught value is a `ProblemError` with one of the codes. */
export function hasCode(error: unknown, ...codes: readonly ProblemCode[]): boolean {
  return error instanceof ProblemError && codes.includes(error.problem.code);
}

/** Returns whether a caught value is a `ProblemError` whose change may have taken effect. */
export function hasUnknownOutcome(error: unknown): boolean {
  return error instanceof ProblemError && error.problem.isOutcomeUnknown === true;
}

/** Returns whether a caught value is the error of a stored change that an ingress has not confirmed. */
export function isUnconfirmed(error: unknown): boolean {
  return error instanceof ProblemError && error.problem.stored !== undefined;
}

/** A `catch` handler that rethrows every error except the problem `not-found`. */
export function ignoreNotFound(error: unknown): undefined {
  if (!hasCode(error, "not-found")) throw error;
}

/** A `catch` handler that rethrows every error except a `ProblemError`. */
export function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof ProblemError)) throw error;
}

/**
 * The error for a request whose caller has disconnected. No client receives this error, so it only shows up
 * in response metrics.
 */
export const givenUpProblem: Problem = {
  code: "invalid-request",
  message: "the client cancelled the request or timed out; nothing was changed",
};

/** Turns a rejection with ProblemError into a refusal. */
export async function outcomeOf<T>(work: Promise<T>): Promise<Outcome<T, Problem>> {
  try {
    return ok(await work);
  } catch (error) {
    if (error instanceof ProblemError) return refused(error.problem);
    throw error;
  }
}

/** Returns the outcome's value, or throws its refusal as ProblemError. */
export function valueOf<T>(outcome: Outcome<T, Problem>): T {
  if (outcome.ok) return outcome.value;
  throw new ProblemError(outcome.error);
}
