/**
 * Delays the start of a one-off's container until a client has attached to it. The client then misses no
 * output, and no other container of the one-off starts without its knowledge, on this node or another.
 */
import { containerIdOf } from "./container-ids.ts";
import type { Instance } from "../promises/instance.ts";
import type { Part } from "./part.ts";

export function markAttached(instance: Instance | undefined, containerId: string): void {
  if (instance === undefined) return;
  instance.attendedId = containerId;
  instance.needsVisit = true;
}

export function awaitsClient({ entry: { terms }, attendedId }: Instance, { state, index }: Part): boolean {
  if (terms.template.oneOff === undefined || state.kind !== "created") return false;
  return attendedId !== containerIdOf(terms, index, state.attempt);
}
