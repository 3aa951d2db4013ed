/**
 * Sidecars: containers that start before a replica's main containers, run as long as the main containers run,
 * and stop last.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { Instant } from "../../machine.ts";
import { beginStop } from "./exits.ts";
import {
  updateContainerEntry,
  entryOf,
  hasFailedInit,
  stopTimeoutOf,
  setExit,
  setPartMessage,
  type Instance,
} from "../promises/instance.ts";
import { mayRun } from "../reconcile/next-step.ts";
import { haltNext } from "./halt.ts";
import { isSidecar, startsBefore } from "./part.ts";

/**
 * Stops the sidecars once no main container will run again. A stopped sidecar is recorded with exit code 0,
 * whatever its real code, so that the other containers decide the replica's result.
 */
export function stopSidecars(instance: Instance, now: Instant): void {
  const open = instance.parts.filter((part) => !part.isInit && !entryOf(instance, part).isDone);
  const isOver = open.every(isSidecar);
  if (instance.entry.desired === "released" || !(isOver || hasFailedInit(instance))) return;
  for (const part of open.filter((one) => isOver || (isSidecar(one) && one.hasStarted))) {
    if (part.inFlight !== undefined || mayRun(part)) continue;
    part.retryAt = undefined;
    updateContainerEntry(instance, part, { isDone: true });
    setExit(instance, part, { exitCode: 0, oomKilled: false, cause: causeText("sidecar-stopped") });
    setPartMessage(instance, part, undefined);
  }
  haltNext(instance, causeText("sidecar-stopped"), now);
}

/** With `stopTogether`, starts the stop timeout of every stopping container, even of a sidecar that must wait. */
export function beginJointStop(instance: Instance, now: Instant): void {
  const { entry, parts } = instance;
  if (entry.terms.template.stopTogether !== true) return;
  for (const part of parts.filter(({ state }) => state.kind === "running")) {
    if (entry.desired === "released") beginStop(part, undefined, now);
    if (part.ending === undefined || part.ending.killAt !== undefined) continue;
    part.ending = { ...part.ending, killAt: now + stopTimeoutOf(instance, part) };
    // Containers that stop together start again in order.
    if (parts.some((one) => one.ending !== undefined && startsBefore(one, part))) part.hasStarted = false;
  }
}
