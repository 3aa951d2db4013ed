/**
 * The ui add-on's state for one access token, shared by all browser tabs and CLI commands that use the token.
 *
 * The add-on's API socket has operator permissions, so a request without a token would run as an operator. To
 * prevent that, only this file connects to the socket, and attaches the token to every connection: the API
 * client, proxied HTTP requests and proxied WebSockets.
 */
import { withHostFlag } from "../../../client/connection/host-flag-hints.ts";
import { AgentUnreachable } from "../../../client/failures.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { tokenConnector } from "../../../client/connection/connector.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import { tokenHeader, unknownTokenProblem } from "../../../model/permissions/token.ts";
import { suggestedCommands } from "../command-prefixes.ts";
import { SharedWatch } from "../server/shared-watch.ts";
import type { PageAccess } from "../server/page-access.ts";
import type { PageSession } from "../server/page-session.ts";

/**
 * Limits on concurrent requests and streams, in total (`all`) and per token. The total stays below the 300
 * connections that the agent allows a replica, and below the 256 requests after which Bun queues.
 */
export const concurrencyLimits = { all: 200, token: 100 };

const confirmMs = 10_000;
const commands = new Set(suggestedCommands.map((command) => command.replace(/ .*/, "")));

export interface ProxiedRequest {
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: ReadableStream<Uint8Array> | null;
  readonly signal: AbortSignal;
}

/**
 * Creates the state for a token. `origin` is the URL that the client used, such as
 * `https://fleet.example.org`.
 */
export type CreateTokenHolder = (token: string, origin: string) => TokenHolder;

export function tokenHolderFactory(socketPath: string): CreateTokenHolder {
  const all = { taken: 0 };
  return (token, origin) => new TokenHolder(socketPath, all, token, origin);
}

const agentUnreachable: Problem = {
  code: "unreachable",
  message: "the ui add-on cannot reach the Muster agent on its node",
  next: "try again in a moment",
};

class TokenHolder implements PageSession {
  readonly reach: PageAccess;
  readonly watch: SharedWatch;
  readonly #socketPath: string;
  readonly #credential: Readonly<Record<string, string>>;
  readonly #all: { taken: number };
  readonly #ended = new AbortController();
  #taken = 0;
  #lastMs = performance.now();

  constructor(socketPath: string, all: { taken: number }, token: string, origin: string) {
    this.#socketPath = socketPath;
    this.#credential = { [tokenHeader]: token };
    this.#all = all;
    const connector = tokenConnector(socketPath, token);
    this.reach = {
      client: new MusterClient({
        ...connector,
        unreachable: (_way, cause) => new AgentUnreachable(agentUnreachable, { cause }),
      }),
      namespace: undefined,
      isReadOnly: false,
      aimed: (advice) => withHostFlag(advice, { typed: `--host ${origin}`, reach: "fleet", commands }),
      explained: (problem) => {
        // End the session only after the current tick, so that the open pages receive the error before their
        // streams close.
        if (problem.code === "unauthorized") setImmediate(() => this.end());
        return problem;
      },
    };
    this.watch = new SharedWatch(this.reach);
  }

  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  get idleMs(): number {
    return this.#taken > 0 ? 0 : performance.now() - this.#lastMs;
  }

  end(): void {
    this.#ended.abort();
  }

  acquireSlot(): () => void {
    const isTokenLimit = this.#taken >= concurrencyLimits.token;
    if (isTokenLimit || this.#all.taken >= concurrencyLimits.all)
      throw new ProblemError({
        code: "too-many-requests",
        message: isTokenLimit
          ? `this token has reached its limit of ${concurrencyLimits.token} concurrent requests and streams`
          : `the limit of ${concurrencyLimits.all} concurrent requests and streams across all tokens is reached`,
        next: "close some of them, then try again",
      });
    this.#taken++;
    this.#all.taken++;
    return () => {
      this.#taken--;
      this.#all.taken--;
      this.#lastMs = performance.now();
    };
  }

  /** Verifies the token with the agent. Rejects with ProblemError if the token is not valid. */
  async confirm(): Promise<void> {
    const release = this.acquireSlot();
    try {
      const signal = AbortSignal.timeout(confirmMs);
      const response = await this.fetch("/v1/self", { method: "GET", headers: {}, body: null, signal });
      const self: { readonly problem?: Problem; readonly api?: string } = JSON.parse(await response.text());
      if (self.problem !== undefined) throw new ProblemError(self.problem);
      // Reject a response that describes the add-on's own identity (`api` is set). Such a response means that
      // the agent ignored the token header, so accepting it would give anyone the add-on's permissions.
      if (!response.ok || self.api !== undefined) throw new ProblemError(unknownTokenProblem);
    } finally {
      release();
    }
  }

  /** Sends a request to the agent with the token. `target` is a path with its query. */
  async fetch(target: string, request: ProxiedRequest): Promise<Response> {
    const response = await fetch(`http://muster${target}`, {
      ...request,
      headers: { ...request.headers, ...this.#credential },
      unix: this.#socketPath,
      redirect: "manual",
      timeout: false,
      // Idle connections would count against the agent's connection limit.
      keepalive: false,
    }).catch((cause: unknown) => {
      throw new ProblemError(agentUnreachable, { cause });
    });
    if (response.status === 401) setImmediate(() => this.end());
    return response;
  }

  connect(target: string): WebSocket {
    return new WebSocket(`ws+unix://${this.#socketPath}:${target}`, { headers: this.#credential });
  }
}

export type { TokenHolder };
