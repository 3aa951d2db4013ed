/** Hooks that observe the lifecycle of one caller's requests, for auditing and limits. */
import type { Caller, Need } from "../../model/permissions/caller.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { AuditEntry } from "../../api/audit.ts";

/** The observer of one request. */
export interface RequestObserver {
  /**
   * Aborts with a ProblemError when the caller loses the permissions that authorized the request. Undefined
   * if the caller's permissions cannot change while the connection is open.
   */
  readonly withdrawn?: AbortSignal | undefined;
  /** Called unless the request is rejected before it is read. `over` aborts when a streaming response has ended. */
  read(over: AbortSignal): void;
  /** Called when the response, stream or session starts, or with the problem if the request failed. */
  ended(problem?: Problem, entry?: AuditEntry): void;
}

export interface ObservedRoute {
  readonly method: string;
  readonly path: string;
  readonly needs: Need;
}

/** Returns the observer for a request. May reject the request by throwing ProblemError. */
export type RequestObserverFactory = (
  route: ObservedRoute,
  request: Request,
  caller: Caller,
) => RequestObserver;

export const noObserver: RequestObserverFactory = () => ({ read() {}, ended() {} });
