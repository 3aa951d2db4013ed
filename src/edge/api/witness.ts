/** Sees requests come and go, and has no say in them. */
import type { Need } from "../../model/caller.ts";
import type { Problem } from "../../model/problem.ts";

/** Of one request. */
export interface Witness {
  /** Its query or body. A request that is refused early is never read. */
  read(given: unknown): void;
  /** Its answer, stream or session begins; or it has failed with this. */
  ended(problem?: Problem): void;
}

export interface WitnessedRoute {
  readonly method: string;
  readonly path: string;
  readonly needs: Need;
}

export type WitnessOf = (route: WitnessedRoute, request: Request) => Witness;

export const noWitness: WitnessOf = () => ({ read() {}, ended() {} });
