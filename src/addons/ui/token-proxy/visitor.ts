/**
 * The holder of one token, with all their tabs and commands.
 *
 * The add-on itself has operator permissions. Only this file therefore knows the path of its API socket, and
 * all three kinds of connection to it carry the holder's token.
 */
import { aimed } from "../../../client/aimed-advice.ts";
import { AgentUnreachable } from "../../../client/failures.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { forHolderOf } from "../../../client/ways.ts";
import { ProblemError, type Problem } from "../../../model/problem.ts";
import { tokenHeader, unknownTokenProblem } from "../../../model/rights/token.ts";
import { offered } from "../aims.ts";
import { OneWatch } from "../server/one-watch.ts";
import type { Reach } from "../server/reach.ts";
import type { Visit } from "../server/visit.ts";

/**
 * Limits on concurrent requests and streams. The agent allows a replica 300 connections, and Bun queues
 * requests beyond 256.
 */
export const placesMax = { all: 200, token: 100 };

const confirmMs = 10_000;
const commands = new Set(offered.map((command) => command.replace(/ .*/, "")));

export interface Passed {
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

const agentSilent: Problem = {
  code: "unreachable",
  message: "the agent behind this host does not respond",
  next: "try again in a moment",
};

class TokenHolder implements Visit {
  readonly reach: Reach;
  readonly watch: OneWatch;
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
    const ways = forHolderOf(socketPath, token);
    this.reach = {
      client: new MusterClient({
        ...ways,
        unreachable: (_way, cause) => new AgentUnreachable(agentSilent, { cause }),
      }),
      namespace: undefined,
      isReadOnly: false,
      aimed: (advice) => aimed(advice, { typed: `--host ${origin}`, reach: "fleet", commands }),
      explained: (problem) => {
        // Deferred, so that the pages receive the reason first.
        if (problem.code === "unauthorized") setImmediate(() => this.end());
        return problem;
      },
    };
    this.watch = new OneWatch(this.reach);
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

  takePlace(): () => void {
    const isOwnFault = this.#taken >= placesMax.token;
    if (isOwnFault || this.#all.taken >= placesMax.all)
      throw new ProblemError({
        code: "too-many-requests",
        message: isOwnFault
          ? `this token has reached its limit of ${placesMax.token} concurrent requests and streams`
          : `the limit of ${placesMax.all} concurrent requests and streams across all tokens is reached`,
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

  /** Verifies the token with the agent. Rejects with ProblemError if it is not valid. */
  async confirm(): Promise<void> {
    const leave = this.takePlace();
    try {
      const signal = AbortSignal.timeout(confirmMs);
      const answer = await this.fetch("/v1/self", { method: "GET", headers: {}, body: null, signal });
      const self: { readonly problem?: Problem; readonly api?: string } = JSON.parse(await answer.text());
      if (self.problem !== undefined) throw new ProblemError(self.problem);
      // Reject a response that describes the add-on itself. An agent that ignored the token header would give
      // anyone the add-on's permissions.
      if (!answer.ok || self.api !== undefined) throw new ProblemError(unknownTokenProblem);
    } finally {
      leave();
    }
  }

  /** Sends a request to the agent with the token. `target` is a path with its query. */
  async fetch(target: string, passed: Passed): Promise<Response> {
    const answer = await fetch(`http://muster${target}`, {
      ...passed,
      headers: { ...passed.headers, ...this.#credential },
      unix: this.#socketPath,
      redirect: "manual",
      timeout: false,
      // Idle connections would count against the agent's connection limit.
      keepalive: false,
    }).catch((cause: unknown) => {
      throw new ProblemError(agentSilent, { cause });
    });
    if (answer.status === 401) setImmediate(() => this.end());
    return answer;
  }

  connect(target: string): WebSocket {
    return new WebSocket(`ws+unix://${this.#socketPath}:${target}`, { headers: this.#credential });
  }
}

export type { TokenHolder };
