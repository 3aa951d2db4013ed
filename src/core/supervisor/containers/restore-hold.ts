/**
 * Stops a replica while a restore replaces its data. Unlike a halt, this stop keeps the mounts. As for a sleep, the
 * containers are first marked `awaitsWake` on disk, so no agent applies the restart policy to their exits.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { Instant } from "../../machine.ts";
import {
  entryOf,
  isCompleted,
  setMessage,
  updateContainerEntry,
  type Instance,
} from "../promises/instance.ts";
import { mayRun } from "../reconcile/next-step.ts";
import { isStoppingForSleep } from "../sleep/state.ts";
import { haltNext } from "./halt.ts";

const cause = causeText("stopped-for-restore");

/** A stop that has begun continues without the hold, because a container may have received its stop signal. */
export function stopForRestore(instance: Instance, isHeld: boolean, now: Instant): void {
  if (instance.entry.desired === "released") return;
  for (const part of isHeld ? instance.parts : []) {
    // The new data may end a crash loop, so the next start has no backoff.
    part.crashes = 0;
    if (part.stepFailures === 0) part.retryAt = undefined;
    if (part.state.kind !== "running" || entryOf(instance, part).awaitsWake === true) continue;
    updateContainerEntry(instance, part, { awaitsWake: true });
    instance.isDirty = true;
  }
  if (instance.sleep === undefined && isStoppingForSleep(instance)) haltNext(instance, cause, now);
}

/** Sets or clears the replica's status message. */
export function explainRestore(instance: Instance, isHeld: boolean): void {
  if (isHeld && instance.entry.desired === "running" && !isCompleted(instance)) setMessage(instance, cause);
  else if (isStoppedForRestore(instance) && !isStoppingForSleep(instance)) setMessage(instance, undefined);
}

export function isStoppedForRestore({ entry }: Instance): boolean {
  return entry.message === cause;
}

/** A container has its bind mounts from its creation until its exit. */
export function hasBindMounts({ parts }: Instance): boolean {
  return parts.some((part) => mayRun(part) || part.state.kind === "created");
}
