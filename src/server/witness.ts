/** Sees the requests of one caller come and go. */
import type { Caller, Need } from "../model/rights/caller.ts";
import type { Problem } from "../model/problem.ts";

/** Of one request. */
export interface Witness {
  /** Aborts with a ProblemError when the caller loses the rights by which the request was let in. Absent: its connection is cut then. */
  readonly withdrawn?: AbortSignal | undefined;
  /** Its query or body. A request that is refused early is never read. `over` aborts when lines that go on have ended. */
  read(given: unknown, over: AbortSignal): void;
  /** Its answer, stream or session begins; or it has failed with this. */
  ended(problem?: Problem): void;
}

export interface WitnessedRoute {
  readonly method: string;
  readonly path: string;
  readonly needs: Need;
}

/** May turn the request away, by throwing ProblemError. */
export type WitnessOf = (route: WitnessedRoute, request: Request, caller: Caller) => Witness;

export const noWitness: WitnessOf = () => ({ read() {}, ended() {} });
