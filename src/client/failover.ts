/** When a far agent falls silent, a request goes to the next machine: but only one that cannot be done twice by that. */
import type { Route } from "../api/routes.ts";
import { ProblemError, withNext, type ProblemCode } from "../model/problem.ts";
import { AgentSilent, AgentUnreachable } from "./failures.ts";
import type { Resuming } from "./streams/resumed.ts";
import type { Way, Ways } from "./ways.ts";

/** `keyed`: a write with a request id, which every machine takes for the same one. `once`: any other write. */
export type Repetition = "read" | "keyed" | "once";

/** They change nothing, and are sent by POST for their bodies. */
const questions: ReadonlySet<Route> = new Set([
  "POST /v1/deployments/:namespace/:name/sealed",
  "POST /v1/images/tags",
  "POST /v1/images/save",
  "POST /v1/watch",
]);

export function repetitionOf(route: Route, headers: Readonly<Record<string, string>> = {}): Repetition {
  if (route.startsWith("GET ") || questions.has(route)) return "read";
  return "idempotency-key" in headers ? "keyed" : "once";
}

/** `ask` is called for one way after the other, each of them once and the first one twice at most. */
export async function withFailover<T>(
  ways: Ways,
  repetition: Repetition,
  ask: (way: Way) => Promise<T>,
): Promise<T> {
  /** Where the write may have been done, and for whom. */
  let unsure: Way | undefined;
  try {
    for (let tries = 1; ; tries++) {
      const way = await ways.open();
      if (unsure !== undefined && way.caller !== unsure.caller) throw otherCaller(way, unsure);
      try {
        return await ask(way);
      } catch (error) {
        // Behind an entrance the program that passes requests on may have lost its agent, and another replica has not.
        const isLost = way.refusalOf !== undefined && repetition !== "once" && hasCode(error, "unreachable");
        if (way.host === undefined || !(isGone(error) || isLost)) throw error;
        if (repetition === "once") throw isRefusal(error) ? error : notSentAgain(way, error);
        ways.passOver(way);
        if (tries > ways.count) throw error;
        if (repetition === "keyed") unsure ??= way;
      }
    }
  } catch (error) {
    // Also a refusal may follow from the first attempt: a deletion that is sent again finds nothing.
    throw unsure?.host === undefined ? error : afterAttemptAt(unsure.host, error);
  }
}

/** A stream that has lasted so long was well, and its end is a new failure. */
const steadyMs = 6_000;

/** For a stream that goes on at the next machine, and waits for none to come back. */
export function oneRoundOf(ways: Ways): NonNullable<Resuming["onBreak"]> {
  let breaks = 0;
  let lastMs = performance.now();
  return (failure, way) => {
    breaks = performance.now() - lastMs > steadyMs ? 1 : breaks + 1;
    lastMs = performance.now();
    // AgentUnreachable comes when all machines have been tried already.
    const isOver = failure instanceof AgentUnreachable || !isGone(failure) || breaks > ways.count;
    if (way?.host === undefined || isOver) throw failure;
  };
}

function isGone(error: unknown): boolean {
  return error instanceof AgentUnreachable || error instanceof AgentSilent || isRefusal(error);
}

function isRefusal(error: unknown): boolean {
  return hasCode(error, "stopping");
}

function hasCode(error: unknown, code: ProblemCode): boolean {
  return error instanceof ProblemError && error.problem.code === code;
}

function afterAttemptAt(host: string, error: unknown): unknown {
  const advice = `the request went to ${host} first, and may have been done there: look before you ask again`;
  if (error instanceof AgentUnreachable)
    return new AgentUnreachable(withNext(error.problem, `${advice}; ${error.problem.next ?? ""}`));
  return error instanceof ProblemError
    ? new ProblemError(withNext(error.problem, advice), { cause: error })
    : error;
}

function otherCaller(next: Way, first: Way): ProblemError {
  return new ProblemError({
    code: "unreachable",
    message: `the request was not sent again: you are ${next.caller} on ${next.host}, and were ${first.caller} on ${first.host}`,
  });
}

function notSentAgain({ host, refusalOf }: Way, cause: unknown): ProblemError {
  const isOfProxy = refusalOf !== undefined && cause instanceof AgentUnreachable;
  return new ProblemError(
    {
      code: "unreachable",
      message: isOfProxy
        ? cause.message
        : `the connection to the agent on ${host} broke off before its answer`,
      next: "the request may have been done, so it went to no other machine: look before you ask again",
    },
    { cause },
  );
}
