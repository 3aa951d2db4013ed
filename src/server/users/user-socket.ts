/**
 * The API socket of one user. Any client that connects is treated as that user. The user's permissions may
 * widen while the socket is open, but never narrow.
 */
import { setMaxListeners } from "node:events";
import { rootCaller, type Caller } from "../../model/permissions/caller.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import type { Logger } from "../../ports/logger.ts";
import type { ApiServer, Authenticator } from "../http/requests.ts";
import type { RequestObserverFactory } from "../http/request-observer.ts";
import { AuditLog } from "./audit-log.ts";
import type { UserSocketDirectory } from "./socket-directory.ts";
import { Relay } from "./relay.ts";

/**
 * Connection limit per user. This is enough for one CLI command, which has at most 256 requests in flight.
 */
export const connectionsMax = 300;
/** One user's share of the node's limit on watch streams. */
export const watchesMax = 20;
/** Time for a response that was already written to pass through the relay. */
const responseFlushMs = 100;

export interface UserSocketParts {
  readonly directory: UserSocketDirectory;
  readonly logger: Logger;
  /** Serves the API on a unix socket. */
  readonly serve: (
    path: string,
    authenticate: Authenticator,
    observerOf?: RequestObserverFactory,
  ) => ApiServer;
}

export class UserSocket {
  readonly uid: number;
  /**
   * The user and their permissions. This value may be replaced if the permissions widen. If they narrow, a
   * new socket is needed, because open streams and sessions were authorized with the old permissions.
   */
  caller: Caller;
  readonly #directory: UserSocketDirectory;
  readonly #log: AuditLog;
  readonly #server: ApiServer;
  readonly #relay: Relay;
  /**
   * The user's pending requests that change grants. Such a request may revoke the user's own access and so
   * close this socket, but must still get its response.
   */
  readonly #accessChanges = new Set<Promise<void>>();
  readonly #watches = new Set<Request>();
  readonly #revocation = new AbortController();
  #stage: "opening" | "open" | "closed" = "opening";

  constructor({ directory, logger, serve }: UserSocketParts, caller: Caller, uid: number) {
    // Disable the listener-leak warning, because every stream of the user adds a listener.
    setMaxListeners(0, this.#revocation.signal);
    this.uid = uid;
    this.caller = caller;
    this.#directory = directory;
    this.#log = new AuditLog(logger, caller.name);
    const isRoot = caller === rootCaller;
    const target = directory.privatePath();
    this.#server = serve(target, () => this.#authenticate(), isRoot ? undefined : this.#observerOf);
    this.#relay = new Relay({
      target,
      connectionsMax: isRoot ? Infinity : connectionsMax,
      tooMany: () => this.#tooMany(`${connectionsMax} connections to`),
    });
  }

  /** Resolves when the user can connect. */
  async open(): Promise<void> {
    const path = this.#directory.privatePath();
    await this.#relay.listen(path);
    if (this.#stage === "closed") return;
    this.#directory.publish(path, this.caller.name, this.uid);
    this.#stage = "open";
  }

  /** False if the socket file was removed or replaced, or if its mode was changed. */
  get isIntact(): boolean {
    return this.#stage === "opening" || this.#directory.isIntact(this.caller.name, this.uid);
  }

  /** Stops accepting requests, waits up to `graceMs` for those in flight, then closes their connections. */
  async close(graceMs: number): Promise<void> {
    if (this.#stage === "open") this.#directory.unpublish(this.caller.name);
    this.#stage = "closed";
    const changes = [...this.#accessChanges];
    const responded =
      changes.length > 0 ? Promise.all(changes).then(() => Bun.sleep(responseFlushMs)) : undefined;
    await this.#relay.close(this.#server, graceMs, responded);
    this.#log.flush();
  }

  /**
   * Closes the socket, and ends streams and sessions with a `forbidden` error, so that their clients do not
   * reconnect.
   */
  revoke({ keepsAccess }: { readonly keepsAccess: boolean }): Promise<void> {
    const { name } = this.caller;
    const closed = this.close(responseFlushMs);
    const message = keepsAccess
      ? {
          message: `the access of ${name} has changed, and the agent has ended this request`,
          next: "run the command again",
        }
      : { message: `${name} has no access on this machine any more`, next: "ask an operator for access" };
    this.#revocation.abort(new ProblemError({ code: "forbidden", ...message }));
    return closed;
  }

  #authenticate(): Caller {
    this.#revocation.signal.throwIfAborted();
    if (this.#stage !== "closed") return this.caller;
    throw new ProblemError({
      code: "stopping",
      message: `the agent is closing this socket of the user ${this.caller.name}`,
      next: "retry on a new connection",
    });
  }

  readonly #observerOf: RequestObserverFactory = (route, request) => {
    if (route.path === "/v1/watch") {
      if (this.#watches.size >= watchesMax) throw new ProblemError(this.#tooMany(`${watchesMax} watches at`));
      this.#watches.add(request);
    }
    const { promise: responded, resolve } = Promise.withResolvers<void>();
    return {
      withdrawn: this.#revocation.signal,
      read: (over) => {
        over.addEventListener("abort", () => this.#watches.delete(request));
        if (route.path === "/v1/access" && route.method !== "GET") this.#accessChanges.add(responded);
      },
      ended: (problem, entry) => {
        if (problem !== undefined || request.signal.aborted) this.#watches.delete(request);
        this.#accessChanges.delete(responded);
        resolve();
        this.#log.served({ route, request, entry, problem });
      },
    };
  };

  #tooMany(message: string): Problem {
    const problem: Problem = {
      code: "too-many-requests",
      message: `${this.caller.name} has ${message} this agent, which is the limit per user`,
      next: "stop some of the running commands, then retry",
    };
    this.#log.refused(problem);
    return problem;
  }
}
