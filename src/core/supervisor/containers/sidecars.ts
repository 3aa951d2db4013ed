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
  setExit,
  setPartMessage,
  type Instance,
} from "../promises/instance.ts";
import { mayRun } from "../reconcile/next-step.ts";
import { isSidecar } from "./part.ts";

/**
 * Stops the sidecars in reverse order once all main containers have exited permanently. A stopped sidecar is
 * recorded with exit code 0, whatever its real code, so that the main containers decide the replica's result.
 */
export function stopSidecars(instance: Instance, now: Instant): void {
  const open = instance.parts.filter((part) => !part.isInit && !entryOf(instance, part).isDone);
  if (instance.entry.desired === "released" || !open.every(isSidecar)) return;
  for (const part of open) {
    if (part.inFlight !== undefined || mayRun(part)) continue;
    part.retryAt = undefined;
    updateContainerEntry(instance, part, { isDone: true });
    setExit(instance, part, { exitCode: 0, oomKilled: false, cause: causeText("sidecar-stopped") });
    setPartMessage(instance, part, undefined);
  }
  const last = open.findLast(mayRun);
  if (last?.state.kind === "running") beginStop(last, causeText("sidecar-stopped"), now);
}
