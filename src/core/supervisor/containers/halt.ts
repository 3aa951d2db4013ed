/**
 * Halting a replica: its containers are stopped gracefully, but the promise is kept. Replicas are halted
 * before a machine shutdown. After the reboot, the agent restarts each container regardless of the exit code,
 * because the node caused the exit. A container that runs only once is not restarted.
 *
 * A replica whose volumes are being moved is halted in the same way, and resumes when the move no longer
 * needs it stopped.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import type { Instant } from "../../machine.ts";
import { beginStop } from "./exits.ts";
import { type Instance, isUnmounted } from "../promises/instance.ts";
import { mayBeginStop, mayRun } from "../reconcile/next-step.ts";

/** Stops the next container in reverse start order, or all containers with `stopTogether`. */
export function haltNext(instance: Instance, cause: Cause, now: Instant): void {
  if (instance.entry.desired === "released") return;
  for (const part of instance.parts)
    if (part.state.kind === "running" && mayBeginStop(instance, part)) beginStop(part, cause, now);
}

/** Returns true if nothing is running or mounted, and the promise table has the cause of each exit. */
export function isHalted(instance: Instance): boolean {
  return (
    isUnmounted(instance) && instance.parts.every((part) => !mayRun(part) && part.ending?.cause === undefined)
  );
}

/**
 * Like `isHalted`, but also requires that no container is being created, because creation may populate a
 * volume from the image.
 */
export function isQuiesced(instance: Instance): boolean {
  return isHalted(instance) && instance.parts.every(({ inFlight }) => inFlight?.step !== "create");
}
