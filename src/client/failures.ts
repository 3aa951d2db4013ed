/** Errors for API calls that fail without a response. */
import { accessSync, constants } from "node:fs";
import { ProblemError, type Problem } from "../model/problems/problem.ts";
import { errorCode } from "../model/error-message.ts";

/** The caller cancelled the request. The request may have been applied, or may still be. */
export class Interrupted extends Error {
  override readonly name = "Interrupted";
}

export class InterruptedWrite extends Interrupted {}

/** No agent listens on the socket, or this user may not open it. */
export class AgentUnreachable extends Error {
  override readonly name = "AgentUnreachable";
  readonly problem: Problem;
  /** Whether no agent listens on a local socket. */
  readonly isAbsent: boolean;
  /** `why` is the problem, or the path of a local socket. */
  constructor(why: Problem | string, options?: { cause?: unknown }) {
    const isAbsent = typeof why === "string" && !isForbidden(why);
    const problem = typeof why === "string" ? socketProblem(why, !isAbsent) : why;
    super(problem.message, options);
    this.isAbsent = isAbsent;
    this.problem = problem;
  }
}

/** The agent accepted the request, and then exited or hung. */
export class AgentUnresponsive extends ProblemError {}

export const startAgentHint =
  "start one with muster up, or select a running agent with --socket, --data-dir or MUSTER_SOCKET";

function socketProblem(socketPath: string, isDenied: boolean): Problem {
  return isDenied
    ? {
        code: "unreachable",
        message: `this user may not open the agent's socket ${socketPath}`,
        next: "run this as root, such as with sudo",
      }
    : {
        code: "unreachable",
        message: `no agent is listening on ${socketPath}`,
        next: startAgentHint,
      };
}

/**
 * A problem as the CLI reports it: the code is either an agent's, or one of four that only the CLI uses.
 * `failed` means that a deployment or job failed while the CLI waited for it.
 */
export type ReportedProblem = Omit<Problem, "code"> & {
  readonly code: Problem["code"] | "usage" | "timeout" | "interrupted" | "failed";
};

/** An error that the CLI detects itself, as opposed to one that an agent returns. */
export class CommandFailure extends Error {
  override readonly name = "CommandFailure";
  readonly problem: ReportedProblem;
  constructor(problem: ReportedProblem) {
    super(problem.message);
    this.problem = problem;
  }
}

/**
 * Returns whether the user lacks permission to open the socket. A connection error does not distinguish that
 * case from a missing agent.
 */
export function isForbidden(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return false;
  } catch (error) {
    return errorCode(error) === "EACCES";
  }
}
