/**
 * Failover between remote agents. If an agent stops responding, an idempotent request is retried on the next
 * agent.
 */
import type { Route } from "../../api/routes.ts";
import {
  hasCode,
  ProblemError,
  withNext,
  afterUnknownAttempt,
  withUnknownOutcome,
} from "../../model/problems/problem.ts";
import { AgentUnresponsive, AgentUnreachable, Interrupted, InterruptedWrite } from "../failures.ts";
import type { AgentConnection, Connector } from "./connector.ts";
import { errorCode } from "../../model/error-message.ts";

/**
 * Whether a request can be retried. `keyed` is a write with an idempotency key, which every node
 * deduplicates. `once` is any other write, and is never retried.
 */
export type Idempotency = "read" | "keyed" | "once";

/** Read-only routes that use POST because they have a body. */
const readOnlyPosts: ReadonlySet<Route> = new Set([
  "POST /v1/deployments/:namespace/:name/sealed",
  "POST /v1/deployments/:namespace/:name/dry-run",
  "POST /v1/deployments/:namespace/:name/data/dry-run",
  "POST /v1/deployments/:namespace/:name/rollout/dry-run",
  "POST /v1/images/blobs",
  "POST /v1/images/tags",
  "POST /v1/images/save",
  "POST /v1/watch",
]);

export function idempotencyOf(route: Route, headers: Readonly<Record<string, string>> = {}): Idempotency {
  if (route.startsWith("GET ") || readOnlyPosts.has(route)) return "read";
  return "idempotency-key" in headers ? "keyed" : "once";
}

/** The connections that have had a response, and so may have an idle socket in Bun's pool. */
const used = new WeakSet<AgentConnection>();

/**
 * Calls `request`, and fails over to the next agent if the current agent is gone. Each agent is tried once.
 * The first agent may be tried a second time, after all others have failed.
 */
export async function withFailover<T>(
  connector: Connector,
  idempotency: Idempotency,
  request: (connection: AgentConnection) => Promise<T>,
): Promise<T> {
  /**
   * The first connection that failed after the write was sent. The write may have been applied there.
   * Idempotency keys are per user, so a retry is safe only as the same user.
   */
  let maybeAppliedOn: AgentConnection | undefined;
  try {
    for (let tries = 1; ; tries++) {
      const connection = await connector.open();
      if (maybeAppliedOn !== undefined && connection.caller !== maybeAppliedOn.caller)
        throw otherCaller(connection, maybeAppliedOn);
      try {
        const response = await request(connection);
        used.add(connection);
        return response;
      } catch (error) {
        if (idempotency !== "read" && error instanceof Interrupted)
          throw new InterruptedWrite(error.message, { cause: error.cause });
        // Over HTTPS, requests go through a replica of an API proxy. `unreachable` can mean that only that
        // replica cannot reach its agent. Other replicas may still work, so retry.
        const isLost =
          connection.refusalOf !== undefined && idempotency !== "once" && hasCode(error, "unreachable");
        if (connection.host === undefined) throw localFailure(connection, idempotency, error);
        if (!(isGone(error) || isLost)) throw error;
        if (idempotency === "once") throw isRefusal(error) ? error : notSentAgain(connection, error);
        connector.markFailed(connection);
        if (tries > connector.count) throw error;
        if (idempotency === "keyed") maybeAppliedOn ??= connection;
      }
    }
  } catch (error) {
    // Mention the first attempt in the error, because a write that was already applied can make the retry
    // fail. For example, a repeated deletion fails with `not-found`.
    throw maybeAppliedOn?.host === undefined ? error : afterAttemptAt(maybeAppliedOn.host, error);
  }
}

/** A stream that lasted this long counts as healthy, so its failure restarts the count of failed attempts. */
const steadyMs = 6_000;

export interface Resuming {
  /** Ends the stream without an error. */
  readonly signal: AbortSignal;
  /**
   * Called after each failed attempt. Throwing ends the stream. `connection` is undefined if no connection could be
   * opened.
   */
  readonly onBreak?: (
    failure: AgentUnreachable | ProblemError,
    connection: AgentConnection | undefined,
  ) => void;
  /** Called for the first item, and for the first item after each reconnect. */
  readonly onReceived?: () => void;
}

/**
 * Returns an `onBreak` handler for a resumable stream. The handler allows one attempt per agent and then
 * throws, instead of waiting for an agent to come back.
 */
export function tryEachAgentOnce(connector: Connector): NonNullable<Resuming["onBreak"]> {
  let breaks = 0;
  let lastMs = performance.now();
  return (failure, connection) => {
    breaks = performance.now() - lastMs > steadyMs ? 1 : breaks + 1;
    lastMs = performance.now();
    // AgentUnreachable means that all machines have already been tried.
    const isOver = failure instanceof AgentUnreachable || !isGone(failure) || breaks > connector.count;
    if (connection?.host === undefined || isOver) throw failure;
  };
}

function isGone(error: unknown): boolean {
  return error instanceof AgentUnreachable || error instanceof AgentUnresponsive || isRefusal(error);
}

function isRefusal(error: unknown): boolean {
  return hasCode(error, "stopping");
}

/** Marks the outcome of a write as unknown if the local agent may have read the request, but did not respond. */
function localFailure(connection: AgentConnection, idempotency: Idempotency, error: unknown): unknown {
  if (idempotency === "read" || !(error instanceof AgentUnreachable || error instanceof AgentUnresponsive))
    return error;
  // Bun resends a keyed write if its reused socket breaks, and reports only the failure of the second attempt.
  const mayBeResent = idempotency === "keyed" && used.has(connection);
  if (!mayBeResent && ["ENOENT", "ECONNREFUSED", "EACCES"].includes(errorCode(error.cause) ?? ""))
    return error;
  const next =
    "once muster status shows that the agent responds, check the result before you repeat the request";
  const problem = withUnknownOutcome(withNext(error.problem, next));
  const Failure = error instanceof AgentUnreachable ? AgentUnreachable : AgentUnresponsive;
  return new Failure(problem, { cause: error.cause });
}

function afterAttemptAt(host: string, error: unknown): unknown {
  if (error instanceof Interrupted) return new InterruptedWrite(error.message, { cause: error.cause });
  if (!(error instanceof AgentUnreachable || error instanceof ProblemError)) return error;
  const advice = `the request was first sent to ${host}, and may have been applied there: check before you retry`;
  const problem = afterUnknownAttempt(error.problem);
  return error instanceof AgentUnreachable
    ? new AgentUnreachable(withNext(problem, `${advice}; ${error.problem.next ?? ""}`))
    : new ProblemError(withNext(problem, advice), { cause: error });
}

function otherCaller(next: AgentConnection, first: AgentConnection): ProblemError {
  return new ProblemError({
    code: "unreachable",
    message: `the request was not retried, because you are logged in as different users: ${next.caller} on ${next.host}, but ${first.caller} on ${first.host}`,
  });
}

function notSentAgain({ host, refusalOf }: AgentConnection, cause: unknown): ProblemError {
  const isProxyError = refusalOf !== undefined && cause instanceof AgentUnreachable;
  return new ProblemError(
    {
      code: "unreachable",
      message: isProxyError
        ? cause.message
        : `the connection to the agent on ${host} was lost before it responded`,
      next: "the request may have been applied, so it was not sent to another machine: check before you retry",
      isOutcomeUnknown: true,
    },
    { cause },
  );
}
