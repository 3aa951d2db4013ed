/**
 * Failover between the addresses of one host name. The first address at which the API responds is used, and a
 * failed address moves to the end of the list.
 */
import { lookup } from "node:dns/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { SecureContext } from "node:tls";
import * as v from "valibot";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { AgentUnreachable } from "../failures.ts";
import { ownProblemIn } from "../http/responses.ts";
import { sleep } from "../sleep.ts";
import { refuseInterrupted } from "../ssh/login.ts";
import { PrivateDirectory } from "../ssh/private-directory.ts";
import { brokenOff } from "../ssh/ssh-failures.ts";
import type { AgentConnection, Connector } from "../connection/connector.ts";
import { tokenIn, trustIn } from "./credentials.ts";
import { foreignResponse, isGatewayError, noAddress, notConnected, tokenRefused } from "./https-failures.ts";
import type { HttpsHost } from "./https-host.ts";
import { Tunnel } from "./tunnel.ts";

/** Delay before the next address is tried in parallel (Happy Eyeballs, RFC 8305, section 5). */
const headStartMs = 250;
const responseTimeoutMs = 9_000;
const selfSchema = v.pipe(v.string(), v.parseJson(), v.object({ caller: v.string(), role: v.string() }));

export interface HttpsOptions {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Cancels a pending connection attempt. */
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
  /** Replaces the system resolver. */
  readonly addressesOf?: (name: string) => Promise<readonly string[]>;
}

interface HttpsConnection extends AgentConnection {
  readonly address: string;
}

export class HttpsConnector implements Connector {
  readonly #host: HttpsHost;
  readonly #options: HttpsOptions;
  /**
   * Tunnels by address. A tunnel stays open until `close`, because one failed request must not break other
   * sessions that use the tunnel.
   */
  readonly #tunnels = new Map<string, Tunnel>();
  /** Failed addresses, with the most recent failure last. */
  readonly #failed = new Set<string>();
  #count = 1;
  #near:
    | { readonly token: string; readonly trust: SecureContext; readonly directory: PrivateDirectory }
    | undefined;
  #connection: HttpsConnection | undefined;
  #opening: Promise<HttpsConnection> | undefined;

  constructor(host: HttpsHost, options: HttpsOptions) {
    this.#host = host;
    this.#options = options;
  }

  get count(): number {
    return this.#count;
  }

  get isOpen(): boolean {
    return this.#connection !== undefined;
  }

  /**
   * Connects to the first address that responds. Rejects with AgentUnreachable if none does, with
   * ProblemError if the API refuses the token, and with CommandFailure if an environment variable is invalid.
   */
  async open(): Promise<AgentConnection> {
    if (this.#connection !== undefined) return this.#connection;
    this.#opening ??= this.#openNext().finally(() => (this.#opening = undefined));
    return this.#opening;
  }

  markFailed(connection: AgentConnection): void {
    if (this.#connection === undefined || connection !== this.#connection) return;
    this.#failed.delete(this.#connection.address);
    this.#failed.add(this.#connection.address);
    this.#connection = undefined;
  }

  unreachable(connection: AgentConnection, cause: unknown): AgentUnreachable {
    const { url } = this.#host;
    const failure = [...this.#tunnels.values()].find(
      (one) => one.socketPath === connection.socketPath,
    )?.failure;
    return new AgentUnreachable(
      failure === undefined ? brokenOff(url) : notConnected(this.#host, url, failure),
      { cause },
    );
  }

  /**
   * Resolves when all connections are closed and all socket files are removed. Abort `HttpsOptions.signal`
   * first, because `close` waits for a pending connection attempt.
   */
  async close(): Promise<void> {
    await this.#opening?.catch(() => {});
    for (const tunnel of this.#tunnels.values()) tunnel.close();
    await this.#near?.directory.remove();
  }

  async #openNext(): Promise<HttpsConnection> {
    const { env, signal, note } = this.#options;
    refuseInterrupted(signal);
    const near = (this.#near ??= {
      token: tokenIn(env, this.#host.url, note),
      trust: trustIn(env),
      directory: new PrivateDirectory(env),
    });
    const addresses = await this.#addresses();
    refuseInterrupted(signal);
    const decided = new AbortController();
    const over = AbortSignal.any([signal, decided.signal]);
    let turn: Promise<unknown> = Promise.resolve();
    const attempts = addresses.map((address) => {
      const begun = turn;
      const attempt = begun.then(() => {
        over.throwIfAborted();
        const path = join(near.directory.path, `${this.#tunnels.size}.sock`);
        const tunnel =
          this.#tunnels.get(address) ?? new Tunnel(path, { host: this.#host, address, trust: near.trust });
        this.#tunnels.set(address, tunnel);
        return this.#probe(tunnel, address, near.token, over);
      });
      turn = begun
        .then(() => Promise.race([attempt, delay(headStartMs, undefined, { signal: over })]))
        .then(
          // Yield to the event loop, so that a successful attempt cancels the next attempt before that one
          // starts.
          () => sleep(0),
          () => {},
        );
      return attempt;
    });
    const first = await Promise.any(attempts).catch((error: unknown) => {
      refuseInterrupted(signal);
      throw this.#noResponseError(error instanceof AggregateError ? error.errors : [error]);
    });
    decided.abort();
    if (first instanceof ProblemError) throw first;
    this.#connection = first;
    return first;
  }

  /** Resolves the name again for each connection, because a dead node may have been removed from DNS. */
  async #addresses(): Promise<readonly string[]> {
    const { addressesOf = resolved } = this.#options;
    const found = await addressesOf(this.#host.name).catch((error: unknown) => {
      if (this.#tunnels.size > 0) return [...this.#tunnels.keys()];
      throw new AgentUnreachable(noAddress(this.#host, error));
    });
    const failed = [...this.#failed];
    const addresses = [...new Set(found)].toSorted((a, b) => failed.indexOf(a) - failed.indexOf(b));
    this.#count = addresses.length;
    return addresses;
  }

  /**
   * Probes one address. Returns the connection, or an API refusal that would be the same at every address,
   * such as an invalid token. Rejects with AgentUnreachable if the API does not respond at the address.
   */
  async #probe(
    tunnel: Tunnel,
    address: string,
    token: string,
    over: AbortSignal,
  ): Promise<HttpsConnection | ProblemError> {
    const host = this.#host;
    const where = this.#count > 1 ? `${host.url} (${address})` : host.url;
    const { socketPath } = tunnel;
    const headers = { host: new URL(host.url).host, authorization: `Bearer ${token}` };
    const patience = AbortSignal.timeout(responseTimeoutMs);
    await tunnel.listening;
    let response: Response;
    let text: string;
    try {
      const signal = AbortSignal.any([over, patience]);
      response = await fetch("http://muster/v1/self", {
        unix: socketPath,
        headers,
        redirect: "manual",
        signal,
      });
      text = await response.text();
    } catch {
      const failure = patience.aborted
        ? undefined
        : (tunnel.failure ?? new Error("the connection was closed"));
      throw new AgentUnreachable(notConnected(host, where, failure));
    }
    const self = v.safeParse(selfSchema, text);
    if (response.ok && self.success) {
      const refusalOf = (response: Response, problem: Problem | undefined) =>
        this.#refusalOf(where, response, problem);
      return { socketPath, host: host.url, caller: self.output.caller, headers, address, refusalOf };
    }
    const problem = ownProblemIn(text);
    if (problem !== undefined && response.status < 500)
      return new ProblemError(problem.code === "unauthorized" ? tokenRefused(host) : problem);
    throw new AgentUnreachable(
      problem === undefined
        ? foreignResponse(host, where, response)
        : { ...problem, code: "unreachable", message: `${where}: ${problem.message}` },
    );
  }

  #refusalOf(where: string, response: Response, problem: Problem | undefined): Error {
    if (problem !== undefined)
      return new ProblemError(problem.code === "unauthorized" ? tokenRefused(this.#host) : problem);
    const foreign = foreignResponse(this.#host, where, response);
    return isGatewayError(response.status) ? new AgentUnreachable(foreign) : new ProblemError(foreign);
  }

  #noResponseError(errors: readonly unknown[]): unknown {
    const problems = errors.flatMap((error) => (error instanceof AgentUnreachable ? [error.problem] : []));
    if (problems.length <= 1) return errors[0];
    return new AgentUnreachable({
      code: "unreachable",
      message: `the API does not respond at any of the ${problems.length} addresses of ${this.#host.name}`,
      places: problems.map(({ message }) => ({ message })),
      next: [...new Set(problems.flatMap(({ next }) => next ?? []))].join("; or "),
    });
  }
}

async function resolved(name: string): Promise<readonly string[]> {
  return (await lookup(name, { all: true })).map(({ address }) => address);
}
