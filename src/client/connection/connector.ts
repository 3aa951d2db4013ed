/**
 * Connections from a client to an agent: one local socket, or the first of several machines that responds.
 */
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { tokenHeader, tokenPattern, unknownTokenProblem } from "../../model/permissions/token.ts";
import { AgentUnreachable } from "../failures.ts";

/** An open connection to one agent. */
export interface AgentConnection {
  /** The path of the local socket. */
  readonly socketPath: string;
  /** The remote machine as the user named it, such as `ssh://ann@n1`. Undefined for a local agent. */
  readonly host?: string;
  /** The user name under which the remote agent knows this client. Idempotency keys are scoped per user. */
  readonly caller?: string;
  /** Headers to send with every request, such as a token. */
  readonly headers?: Readonly<Record<string, string>>;
  /**
   * For connections through proxies: returns the error to throw for an unsuccessful response. `problem` is
   * undefined if the response is not from the API.
   */
  readonly refusalOf?: (response: Response, problem: Problem | undefined) => Error;
}

export interface Connector {
  /** The number of agents to try. */
  readonly count: number;
  /**
   * Returns the current connection, which all callers share, or connects to the next agent. Rejects with
   * AgentUnreachable if no agent can be reached. A later call tries all agents again.
   */
  open(): Promise<AgentConnection>;
  /**
   * Marks the connection's agent as unresponsive or gone, so that `open` uses the next agent. Does nothing if
   * the connection is already out of use.
   */
  markFailed(connection: AgentConnection): void;
  /** Returns the error to report when no agent responds on the connection. */
  unreachable(connection: AgentConnection, cause: unknown): AgentUnreachable;
}

/**
 * Returns a connector for one local socket. The connector has no failover, so it keeps using that socket
 * after a failure.
 */
export function oneSocket(socketPath: string, headers: AgentConnection["headers"] = {}): Connector {
  const connection = { socketPath, headers };
  return {
    count: 1,
    open: () => Promise.resolve(connection),
    markFailed() {},
    unreachable: (_way, cause) => new AgentUnreachable(socketPath, { cause }),
  };
}

/**
 * Returns a connector whose requests have the permissions of the token's owner. For use by programs with
 * `api: fleet`. If the token is malformed, throws the error that the agent would return.
 */
export function tokenConnector(socketPath: string, token: string): Connector {
  // Validate the token first, because the error from `fetch` for an invalid header would quote the token.
  if (!tokenPattern.test(token)) throw new ProblemError(unknownTokenProblem);
  return oneSocket(socketPath, { [tokenHeader]: token });
}
