/** The state and transitions of one move of volumes between nodes, on the source node. */
import { formatPassTime } from "../../format/duration.ts";
import type { Move, MoveStage } from "../../model/storage/volume-move.ts";
import type { Instant } from "../machine.ts";
import { haveSameVolumes, type DepartureStep } from "./move-records.ts";
import type { NodeStatusOf, StepResult } from "./protocol.ts";

export interface Departure {
  readonly move: Move;
  /** `over` means that the move has ended and is kept only for status queries. */
  readonly step: DepartureStep | "over";
  /** The time at which the step starts. Undefined while the step is in flight. */
  readonly dueAt: Instant | undefined;
  readonly withinMs?: number;
  /** The duration of each copy pass, in milliseconds. */
  readonly passes: readonly number[];
  readonly waiting?: { readonly since: Instant; readonly reason: string } | undefined;
  /** The reason why the move was aborted. */
  readonly reason?: string;
}

const passesMax = 6;
const shortPassMs = 2_000;
export const retryMs = 1_000;
const waitMaxMs = 600_000;

/** Returns true before the commit point, when the move can be aborted without asking the target. */
export function isRevocable({ step }: Departure): boolean {
  return ["prepare", "announce", "pass", "check", "stop", "last-pass"].includes(step);
}

/** Returns true while no container may use the volumes. */
export function holdsVolumes({ step }: Departure): boolean {
  return ["stop", "last-pass", "decide", "set-aside", "let-go"].includes(step);
}

export function aborted(departure: Departure, reason: string, now: Instant): Departure {
  return { ...departure, step: "undo", dueAt: now, reason };
}

/**
 * Handles an unreachable target. Before the commit point the move is aborted. If the target may already have
 * accepted the data, the source waits until the target returns or is removed with `muster node forget`.
 */
export function withTarget(departure: Departure, standing: NodeStatusOf, now: Instant): Departure {
  const target = standing(departure.move.to);
  if (target !== "up" && isRevocable(departure))
    return aborted(departure, "the target node is unreachable", now);
  // The target may have run the replicas before its removal. Give up the replicas' promises on this node, so
  // that their cohorts decide whether the local data is still valid.
  if (target === "forgotten" && departure.step === "decide")
    return { ...departure, step: "let-go", dueAt: now, reason: "the target node was removed from the fleet" };
  return departure;
}

export function departureAfter(departure: Departure, result: StepResult, now: Instant): Departure {
  const next = (step: Departure["step"]): Departure => ({ ...departure, step, dueAt: now });
  if (departure.step === "undo") return { ...departure, step: "over" };
  if (result.kind === "refused" || (result.kind === "failed" && isRevocable(departure)))
    return aborted(departure, result.reason, now);
  if (result.kind === "failed")
    return { ...departure, dueAt: now + retryMs, waiting: { since: now, reason: result.reason } };
  switch (departure.step) {
    case "prepare":
      return next("announce");
    case "announce":
      return next("pass");
    case "pass":
      return afterPass(departure, result.kind === "passed" ? result.tookMs : 0, now);
    case "check":
      return afterCheck(departure, result, now);
    case "stop":
      return next("last-pass");
    case "last-pass":
      return next("decide");
    case "decide":
      return { ...next("set-aside"), waiting: undefined };
    case "set-aside":
      return next("let-go");
    case "let-go":
      return departure.reason === undefined ? { ...departure, step: "over" } : next("undo");
    case "over":
      return departure;
  }
}

function afterPass(departure: Departure, elapsedMs: number, now: Instant): Departure {
  const { withinMs = Infinity } = departure;
  const passes = [...departure.passes, elapsedMs];
  const before = departure.passes.at(-1) ?? Infinity;
  const isShort = elapsedMs < shortPassMs && elapsedMs <= withinMs;
  const isWorthAnother = !isShort && elapsedMs <= (before * 2) / 3 && passes.length < passesMax;
  const passed = { ...departure, passes, dueAt: now };
  if (isWorthAnother) return passed;
  if (elapsedMs <= withinMs) return { ...passed, step: "check" };
  const reason = `the latest copy pass took ${formatPassTime(elapsedMs)}, which exceeds the downtime limit of ${formatPassTime(withinMs)}`;
  return aborted(passed, reason, now);
}

function afterCheck(departure: Departure, result: StepResult, now: Instant): Departure {
  const { move, waiting } = departure;
  if (result.kind === "wait") {
    const since = waiting?.since ?? now;
    if (now >= since + waitMaxMs)
      return aborted(departure, `timed out after waiting 10 minutes: ${result.reason}`, now);
    return { ...departure, dueAt: now + retryMs, waiting: { since, reason: result.reason } };
  }
  if (result.kind !== "fit" || !haveSameVolumes(move.cargo, result.cargo))
    return aborted(departure, "the deployments' volumes changed during the move", now);
  // Copy again after a wait, because much may have been written in the meantime.
  const step = waiting === undefined ? "stop" : "pass";
  return { ...departure, move: { ...move, cargo: result.cargo }, step, dueAt: now, waiting: undefined };
}

export function stageOf({ step, waiting, reason }: Departure): MoveStage {
  switch (step) {
    case "prepare":
    case "announce":
      return "preparing";
    case "pass":
    case "check":
      return waiting === undefined ? "copying" : "waiting";
    case "stop":
      return "stopping";
    case "last-pass":
      return "finishing";
    case "decide":
      return "deciding";
    case "set-aside":
    case "let-go":
      return reason === undefined ? "handing-over" : "deciding";
    case "undo":
    case "over":
      return reason === undefined ? "moved" : "given-up";
  }
}
