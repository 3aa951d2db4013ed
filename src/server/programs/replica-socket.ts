/**
 * The API socket of one replica. Any client that connects is treated as that replica, or as the user named in
 * the request's `Muster-As` or `Muster-Token` header.
 */
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import type { Logger } from "../../ports/logger.ts";
import { AuditLog } from "../users/audit-log.ts";
import { connectionsMax, type UserSocketParts } from "../users/user-socket.ts";
import { Relay } from "../users/relay.ts";
import { problemOf } from "../http/problem-status.ts";
import type { ApiServer } from "../http/requests.ts";
import type { RequestObserverFactory } from "../http/request-observer.ts";
import type { KnownAccess } from "../access-token.ts";
import { Impersonation } from "./impersonation.ts";

/**
 * Connection limit for all replicas on a machine together. In addition, each replica has the same limit as
 * one user (`connectionsMax`).
 */
const allConnectionsMax = 3_000;
/**
 * Limits on watch streams per replica, per deployment and for all programs together. These limits are below
 * the node's overall limit, so that some streams remain for users.
 */
export const watchesMax = { replica: 10, deployment: 40, all: 80 };

export interface ReplicaSocketParts extends Pick<UserSocketParts, "serve"> {
  readonly logger: Logger;
  readonly access: KnownAccess;
  /** The sockets of all replicas on this machine. */
  readonly all: () => readonly ReplicaSocket[];
}

export class ReplicaSocket {
  readonly caller: Caller;
  readonly #parts: ReplicaSocketParts;
  readonly #log: AuditLog;
  readonly #server: ApiServer;
  readonly #relay: Relay;
  /** Open watch requests, each with the name of its caller. */
  readonly #watches = new Map<Request, string>();
  readonly #impersonation: Impersonation;

  /**
   * `target` is the path of the HTTP server's own socket, which only the agent can open. The replica's
   * connections are relayed to that socket.
   */
  constructor(parts: ReplicaSocketParts, caller: Caller, target: string) {
    this.caller = caller;
    this.#parts = parts;
    this.#impersonation = new Impersonation(caller, parts.access);
    this.#log = new AuditLog(parts.logger, caller.name, "program");
    this.#server = parts.serve(target, (request) => this.#authenticate(request), this.#observerOf);
    const areAllTaken = (): boolean =>
      parts.all().reduce((sum, one) => sum + one.#relay.connections, 0) >= allConnectionsMax;
    this.#relay = new Relay({
      target,
      connectionsMax,
      isFull: areAllTaken,
      tooMany: () =>
        this.#tooMany(
          areAllTaken()
            ? `the programs of this machine have reached the limit of ${allConnectionsMax} connections to its agent`
            : `${caller.name} has reached the limit of ${connectionsMax} connections to this agent`,
        ),
    });
  }

  listen(path: string): Promise<void> {
    return this.#relay.listen(path);
  }

  accessChanged(): void {
    this.#impersonation.accessChanged();
  }

  /**
   * Stops accepting connections, waits up to `graceMs` for requests in flight, then closes their connections.
   */
  async close(graceMs: number): Promise<void> {
    await this.#relay.close(this.#server, graceMs);
    this.#log.flush();
  }

  #authenticate({ headers }: Request): Caller {
    try {
      return this.#impersonation.callerOf(headers);
    } catch (error) {
      this.#log.refused(problemOf(error));
      throw error;
    }
  }

  readonly #observerOf: RequestObserverFactory = (route, request, caller) => {
    if (route.path === "/v1/watch") {
      this.#checkWatchLimits(caller);
      this.#watches.set(request, caller.name);
    }
    return {
      withdrawn: this.#impersonation.revocationSignalOf(caller),
      read: (over) => over.addEventListener("abort", () => this.#watches.delete(request)),
      ended: (problem, entry) => {
        if (problem !== undefined || request.signal.aborted) this.#watches.delete(request);
        const person = caller === this.caller ? undefined : caller.name;
        this.#log.served({ route, request, entry, problem, person });
      },
    };
  };

  /**
   * Throws if a limit on watch streams is reached. The per-replica limit is counted separately for each
   * impersonated user, so that one user cannot use up the streams of the others.
   */
  #checkWatchLimits({ name }: Caller): void {
    if ([...this.#watches.values()].filter((one) => one === name).length >= watchesMax.replica)
      throw new ProblemError(
        this.#tooMany(`${name} has reached the limit of ${watchesMax.replica} open watches on this node`),
      );
    const all = this.#parts.all();
    const deployment = this.caller.program?.deployment;
    const shares = [
      {
        who: `the replicas of ${deployment} have`,
        max: watchesMax.deployment,
        sockets: all.filter(({ caller }) => caller.program?.deployment === deployment),
      },
      { who: "programs have", max: watchesMax.all, sockets: all },
    ];
    for (const { who, max, sockets } of shares)
      if (sockets.reduce((sum, one: ReplicaSocket) => sum + one.#watches.size, 0) >= max)
        throw new ProblemError(this.#tooMany(`${who} reached the limit of ${max} open watches on this node`));
  }

  #tooMany(message: string): Problem {
    const problem: Problem = {
      code: "too-many-requests",
      message,
      next: "close a watch or another connection to the agent, then retry",
    };
    this.#log.refused(problem);
    return problem;
  }
}
