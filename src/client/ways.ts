/** How a client gets to an agent: by one socket, or by the first of several machines that answers. */
import { ProblemError, type Problem } from "../model/problem.ts";
import { tokenHeader, tokenPattern, unknownTokenProblem } from "../model/rights/token.ts";
import { AgentUnreachable } from "./failures.ts";

/** An open way to one agent. */
export interface Way {
  /** On this machine. */
  readonly socketPath: string;
  /** The far machine as the user names it, such as `ssh://ann@n1`; undefined for an agent of this machine. */
  readonly host?: string;
  /** Whose socket it is on the far machine. Each person has request ids of their own. */
  readonly caller?: string;
  /** Go with every request, such as a token. */
  readonly headers?: Readonly<Record<string, string>>;
  /** For a way with proxies on it: what to throw for an answer that is no success. Without `problem`, that is none of the API's. */
  readonly refusalOf?: (response: Response, problem: Problem | undefined) => Error;
}

export interface Ways {
  /** How many agents there are to try. */
  readonly count: number;
  /**
   * The way in use, the same for all callers; without one, the next that opens.
   * Rejects with AgentUnreachable when none does, and a later call tries all of them anew.
   */
  open(): Promise<Way>;
  /** Its agent is silent or gone: `open` takes the next way. A way that is out of use already stays so. */
  passOver(way: Way): void;
  /** What to tell when no agent answers on the way. */
  unreachable(way: Way, cause: unknown): AgentUnreachable;
}

/** There is no other way, so the next one is the same again. */
export function oneSocket(socketPath: string, headers: Way["headers"] = {}): Ways {
  const way = { socketPath, headers };
  return {
    count: 1,
    open: () => Promise.resolve(way),
    passOver() {},
    unreachable: (_way, cause) => new AgentUnreachable(socketPath, { cause }),
  };
}

/** For a program with `api: fleet`: each request has the rights of the token's holder. Throws the agent's refusal for a text that is no token. */
export function forHolderOf(socketPath: string, token: string): Ways {
  // Else the complaint of `fetch` about the header would quote it.
  if (!tokenPattern.test(token)) throw new ProblemError(unknownTokenProblem);
  return oneSocket(socketPath, { [tokenHeader]: token });
}
