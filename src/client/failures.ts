/** How a call to an agent fails other than by an answer. */
import { accessSync, constants } from "node:fs";
import { ProblemError, type Problem } from "../model/problem.ts";

/** Who asked does not want the answer any more. What was asked for may have been done, or be done yet. */
export class Interrupted extends Error {
  override readonly name = "Interrupted";
}

/** Nobody answers on the socket, or not this user. */
export class AgentUnreachable extends Error {
  override readonly name = "AgentUnreachable";
  readonly problem: Problem;
  /** `why` is the problem, or the path of a socket of this machine. */
  constructor(why: Problem | string, options?: { cause?: unknown }) {
    const problem = typeof why === "string" ? socketProblem(why) : why;
    super(problem.message, options);
    this.problem = problem;
  }
}

/** An agent had taken the request, and has ended or hangs. */
export class AgentSilent extends ProblemError {}

function socketProblem(socketPath: string): Problem {
  return isForbidden(socketPath)
    ? {
        code: "unreachable",
        message: `this user may not open the agent's socket ${socketPath}`,
        next: "run this as root, such as with sudo",
      }
    : {
        code: "unreachable",
        message: `no agent answers on ${socketPath}`,
        next: "start one with muster up, or name the socket of one that runs: --socket, --data-dir or MUSTER_SOCKET",
      };
}

/** A problem as commands report it: the agent's codes, and four of the command line's own. `failed`: a program that was waited for. */
export type ReportedProblem = Omit<Problem, "code"> & {
  readonly code: Problem["code"] | "usage" | "timeout" | "interrupted" | "failed";
};

/** A failure of the command line itself rather than of the agent. */
export class CommandFailure extends Error {
  override readonly name = "CommandFailure";
  readonly problem: ReportedProblem;
  constructor(problem: ReportedProblem) {
    super(problem.message);
    this.problem = problem;
  }
}

/** The failure to connect itself does not say why. */
export function isForbidden(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return false;
  } catch (error) {
    return error instanceof Error && "code" in error && error.code === "EACCES";
  }
}
