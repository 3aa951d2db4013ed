/**
 * The supervisor's part in a snapshot of plain volumes (docs/internals/protocols/snapshots.md). While the driver
 * freezes the volumes' writers, the supervisor leaves their containers alone. Leases and reports continue.
 */
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { Instant } from "../../machine.ts";
import { phaseOf, runIdOf, type Instance } from "../promises/instance.ts";
import type { VolumeRole } from "../protocol.ts";
import { mayRun, type Move } from "../reconcile/next-step.ts";

export interface VolumeUser {
  readonly terms: PromiseTerms;
  readonly role: VolumeRole;
  /** The containers that must be frozen. */
  readonly containerIds: readonly string[];
  /** A step is in flight that can write to the volumes, or change which containers run. */
  readonly isStarting: boolean;
  /** A container must stop, which it cannot do while frozen. */
  readonly isStopping: boolean;
}

/** Returns whether a move must wait for the thaw. `create` may populate a volume from the image, also for a reader. */
export function awaitsThaw(role: VolumeRole | undefined, move: Move): boolean {
  if (role === undefined || move.kind !== "step") return false;
  const needsProcess = ["start", "post-start", "pre-stop", "stop"].includes(move.step);
  return move.step === "create" || (role === "writer" && needsProcess);
}

/** Keeps a freeze from counting as a failed probe, or as idle time. Called when the freeze begins and ends. */
export function excuseFreeze({ parts, sleep }: Instance, now: Instant): void {
  for (const run of parts.flatMap(({ probes }) => probes)) run.isExcused = run.isInFlight;
  if (sleep?.stage === "awake") sleep.usedAt = now;
}

export function volumeUserOf(instance: Instance, role: VolumeRole | undefined): VolumeUser | undefined {
  const { entry, parts, sleep } = instance;
  if (role === undefined) return undefined;
  if (["stopped", "completed"].includes(phaseOf(instance)) && !parts.some(mayRun)) return undefined;
  const running = role === "writer" ? parts.filter(mayRun) : [];
  const changesFreezer = sleep?.inFlight === "freeze" || sleep?.inFlight === "thaw";
  return {
    terms: entry.terms,
    role,
    containerIds: running.map((part) => runIdOf(instance, part)),
    isStarting:
      parts.some(({ inFlight }) => inFlight?.step === "create") ||
      running.some(({ state }) => changesFreezer || state.kind !== "running"),
    isStopping: running.some(({ ending }) => ending !== undefined || entry.desired === "released"),
  };
}
