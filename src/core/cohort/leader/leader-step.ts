/** The context that the leader's components share during one step, and the interface of its controllers. */
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import type { CohortRef } from "../../../model/cohort/promise.ts";
import type { Instant } from "../../machine.ts";
import type { OwnChange, CohortCommand } from "../log/commands.ts";
import type { KnownFleet } from "../fleet.ts";
import type { CohortEffect } from "../messages.ts";
import type { CohortOptions } from "../options.ts";
import type { CohortState } from "../state.ts";
import type { PlacementRequest, Refusal } from "../../../model/scheduling/offers.ts";
import type { VolumeNodes } from "../../../model/network/endpoints.ts";

export interface GroupConfig {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly joint: boolean;
}

export interface LeaderStep {
  readonly now: Instant;
  /** Wall clock, milliseconds since 1970. */
  readonly wallMs: number;
  readonly state: CohortState;
  readonly fleet: KnownFleet;
  readonly cohort: CohortRef;
  /** The Raft configuration, or undefined until Raft has reported it. */
  readonly config: GroupConfig | undefined;
  readonly options: CohortOptions;
  /** By name, the machines of the shared replicated volumes in `watchedVolumesOf`, as far as they are known. */
  readonly volumes: ReadonlyMap<string, VolumeNodes>;
  /** See `FleetSearch`. */
  readonly search: {
    readonly isPending: boolean;
    readonly coverage: number;
    widen(step: LeaderStep, request: PlacementRequest, refusals?: readonly Refusal[]): boolean;
  };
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
  readonly isInFlight: (kind: CohortCommand["kind"]) => boolean;
}

/** One task of the leader. Each reconciliation pass advances all controllers in a fixed order. */
export interface Controller {
  advance(step: LeaderStep): void;
  /** Returns the time at which the controller must advance again. A controller without timers omits it. */
  deadline?(): Instant | undefined;
}

/** Returns the earlier of two deadlines. */
export function earlier(a: Instant | undefined, b: Instant | undefined): Instant | undefined {
  if (a === undefined) return b;
  return b === undefined ? a : Math.min(a, b);
}
