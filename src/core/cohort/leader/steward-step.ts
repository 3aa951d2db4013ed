/** The context that the leader's components share during one step. */
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import type { CohortRef } from "../../../model/cohort/promise.ts";
import type { Instant } from "../../machine.ts";
import type { OwnChange, StewardChange } from "../log/commands.ts";
import type { KnownFleet } from "../fleet.ts";
import type { CohortEffect } from "../messages.ts";
import type { CohortOptions } from "../options.ts";
import type { CohortState } from "../state.ts";

export interface StewardStep {
  readonly now: Instant;
  readonly state: CohortState;
  readonly fleet: KnownFleet;
  readonly cohort: CohortRef;
  readonly options: CohortOptions;
  /** Returns whether the node is dead, or has been unknown to the membership protocol for too long. */
  readonly isLost: (node: NodeId) => boolean;
  /**
   * Returns whether the replica may still run under a lease. If so, its slot must not be reassigned, even if
   * its node is lost.
   */
  readonly isLeased: (promise: PromiseId) => boolean;
  readonly emit: (effect: CohortEffect) => void;
  readonly propose: (change: OwnChange) => void;
  /** Returns whether a change of this kind is proposed but not yet committed or dropped. */
  readonly isInFlight: (kind: StewardChange["kind"]) => boolean;
}

/** Returns the earlier of two deadlines. */
export function earlier(a: Instant | undefined, b: Instant | undefined): Instant | undefined {
  if (a === undefined) return b;
  return b === undefined ? a : Math.min(a, b);
}
