/** The state and transitions of one move of volumes between nodes, on the target node. */
import type { Move } from "../../model/storage/volume-move.ts";
import type { Instant } from "../machine.ts";
import { retryMs } from "./departure.ts";
import type { ArrivalStep } from "./move-records.ts";
import type { NodeStatusOf, StepResult } from "./protocol.ts";

export interface Arrival {
  readonly move: Move;
  readonly step: ArrivalStep;
  /** The time at which the step starts. Undefined while the step is in flight. */
  readonly dueAt: Instant | undefined;
}

/** Interval at which the target polls the source. */
export const pollIntervalMs = 5_000;

/** Returns true once the target has accepted the data. This is the commit point of a move. */
export function isAccepted({ step }: Arrival): boolean {
  return step === "install" || step === "tell" || step === "outlast";
}

/** Returns the state after a step's result, or undefined if the move is finished and can be forgotten. */
export function arrivalAfter(
  arrival: Arrival,
  result: StepResult,
  standing: NodeStatusOf,
  now: Instant,
): Arrival | undefined {
  const next = (step: ArrivalStep, afterMs = 0): Arrival => ({ ...arrival, step, dueAt: now + afterMs });
  const source = standing(arrival.move.from);
  const isDone = result.kind === "done";
  switch (arrival.step) {
    case "expect":
      return isDone || source !== "up" ? next("drop") : next("expect", pollIntervalMs);
    case "install":
      return isDone ? next("tell") : next("install", retryMs);
    case "tell":
      return isDone ? next("outlast", pollIntervalMs) : next("tell", retryMs);
    // Keep the arrival until the source has finished. A source that missed the target's acceptance will ask
    // again, and must get the same response.
    case "outlast":
      return isDone || source === "forgotten" ? undefined : next("outlast", pollIntervalMs);
    case "drop":
      return isDone ? undefined : next("drop", pollIntervalMs);
  }
}
