/** Inputs and effects of the state machine that moves volumes between nodes. */
import type { NodeId } from "../../model/ids.ts";
import type { MoveSet, Move } from "../../model/storage/volume-move.ts";
import type { ArrivalStep, DepartureStep, MoveRecords } from "./move-records.ts";

export type Step = DepartureStep | ArrivalStep;

/** The result of a step. A step without a specific result reports `done`. */
export type StepResult =
  | { readonly kind: "done" }
  /** The step failed, or it is unknown whether it took effect. */
  | { readonly kind: "failed"; readonly reason: string }
  /** The result of `pass`. */
  | { readonly kind: "passed"; readonly tookMs: number }
  /** A result of `check`: the replicas may be stopped, and `cargo` is the current move set. */
  | { readonly kind: "fit"; readonly cargo: MoveSet }
  /**
   * From `check`: the replicas cannot be stopped yet. From `expect` and `outlast`: the source is still
   * working on the move.
   */
  | { readonly kind: "wait"; readonly reason: string }
  /** A result of `decide`: the target has not accepted the data, and never will. */
  | { readonly kind: "refused"; readonly reason: string };

export type MovingInput =
  | { readonly kind: "start"; readonly ledger: MoveRecords }
  /** Start a move with this node as the source. Ignored while another move includes one of the volumes. */
  | { readonly kind: "depart"; readonly move: Move; readonly withinMs?: number }
  /** Abort a move. Ignored once the move has reached `decide`. */
  | { readonly kind: "cancel"; readonly id: string; readonly reason: string }
  /** Start a move with this node as the target. Ignored while another move includes one of the volumes. */
  | { readonly kind: "expect"; readonly move: Move }
  /**
   * The copy is complete, and the source has stopped its replicas permanently. Ignored unless the move is in
   * `expect`.
   */
  | { readonly kind: "take"; readonly move: Move }
  /** Discard the incoming copy. Ignored unless the move is in `expect`. */
  | { readonly kind: "drop"; readonly id: string }
  /**
   * A replica starts with new data on this node, so remove the records (forwardings) that say that these
   * slots and volumes have moved away.
   */
  | { readonly kind: "begun-anew"; readonly keys: readonly string[] }
  | { readonly kind: "stepped"; readonly id: string; readonly step: Step; readonly result: StepResult }
  | { readonly kind: "timeout" };

export type MovingEffect =
  | { readonly kind: "persist"; readonly ledger: MoveRecords }
  /**
   * Run a step. The driver responds with a `stepped` input. Each step must be idempotent, and supersedes the
   * move's earlier steps.
   */
  | { readonly kind: "step"; readonly step: Step; readonly move: Move; readonly reason?: string };

/**
 * Returns whether a node is up, unreachable (`away`), or permanently removed from the fleet (`forgotten`).
 */
export type NodeStatusOf = (node: NodeId) => "up" | "away" | "forgotten";
