/**
 * An add-on's state for one access token, shared by all clients that use the token.
 *
 * The add-on's API socket has operator permissions, so a request without a token would run as an operator. To
 * prevent that, only this file connects to the socket, and attaches the token to every connection: the API
 * client, proxied HTTP requests and proxied WebSockets.
 */
import { AgentUnreachable } from "../../client/failures.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { tokenConnector } from "../../client/connection/connector.ts";
import { ProblemError, withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import { tokenHeader, unknownTokenProblem } from "../../model/permissions/token.ts";
import type { SelfView } from "../../model/permissions/caller.ts";
import { errorCode } from "../../model/error-message.ts";

/**
 * Limits on concurrent requests and streams, in total (`all`) and per token. The total stays below the 300
 * connections that the agent allows a replica, and below the 256 requests after which Bun queues.
 */
export const concurrencyLimits = { all: 200, token: 100 };

const confirmMs = 10_000;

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
export type CreateTokenHolder<Holder extends TokenHolder> = (token: string, origin: string) => Holder;

/** The add-on's API socket, which all token holders share. */
export interface AddonSocket {
  readonly addon: string;
  readonly path: string;
  /** The number of concurrent requests and streams of all tokens. */
  taken: number;
}

export class TokenHolder {
  readonly client: MusterClient;
  readonly #socket: AddonSocket;
  readonly #credential: Readonly<Record<string, string>>;
  readonly #unreachable: Problem;
  readonly #ended = new AbortController();
  #taken = 0;
  #lastMs = performance.now();

  constructor(socket: AddonSocket, token: string) {
    this.#socket = socket;
    this.#credential = { [tokenHeader]: token };
    this.#unreachable = {
      code: "unreachable",
      message: `the ${socket.addon} add-on cannot reach the Muster agent on its node`,
      next: "try again in a moment",
    };
    this.client = new MusterClient({
      ...tokenConnector(socket.path, token),
      unreachable: (_way, cause) => new AgentUnreachable(this.#unreachable, { cause }),
    });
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
    if (isTokenLimit || this.#socket.taken >= concurrencyLimits.all)
      throw new ProblemError({
        code: "too-many-requests",
        message: isTokenLimit
          ? `this token has reached its limit of ${concurrencyLimits.token} concurrent requests and streams`
          : `the limit of ${concurrencyLimits.all} concurrent requests and streams across all tokens is reached`,
        next: "close some of them, then try again",
      });
    this.#taken++;
    this.#socket.taken++;
    return () => {
      this.#taken--;
      this.#socket.taken--;
      this.#lastMs = performance.now();
    };
  }

  /** Verifies the token with the agent. Rejects with ProblemError if the token is not valid. */
  async confirm(): Promise<SelfView> {
    const release = this.acquireSlot();
    try {
      const signal = AbortSignal.timeout(confirmMs);
      const response = await this.fetch("/v1/self", { method: "GET", headers: {}, body: null, signal });
      const self: SelfView & { readonly problem?: Problem } = JSON.parse(await response.text());
      if (self.problem !== undefined) throw new ProblemError(self.problem);
      // Reject a response that describes the add-on's own identity (`api` is set). Such a response means that
      // the agent ignored the token header, so accepting it would give anyone the add-on's permissions.
      if (!response.ok || self.api !== undefined) throw new ProblemError(unknownTokenProblem);
      return self;
    } finally {
      release();
    }
  }

  /** Sends a request to the agent with the token. `target` is a path with its query. */
  async fetch(target: string, request: ProxiedRequest): Promise<Response> {
    const response = await fetch(`http://muster${target}`, {
      ...request,
      headers: { ...request.headers, ...this.#credential },
      unix: this.#socket.path,
      redirect: "manual",
      timeout: false,
      // Idle connections would count against the agent's connection limit.
      keepalive: false,
    }).catch((cause: unknown) => {
      const isUnsent =
        request.method === "GET" || ["ENOENT", "ECONNREFUSED"].includes(errorCode(cause) ?? "");
      const next = "check the result before you repeat the request";
      throw new ProblemError(
        isUnsent ? this.#unreachable : withUnknownOutcome({ ...this.#unreachable, next }),
        { cause },
      );
    });
    if (response.status === 401) setImmediate(() => this.end());
    return response;
  }

  connect(target: string): WebSocket {
    return new WebSocket(`ws+unix://${this.#socket.path}:${target}`, { headers: this.#credential });
  }
}
