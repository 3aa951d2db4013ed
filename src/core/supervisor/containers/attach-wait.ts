/**
 * Records that a client has attached to a container of a one-off run, which allows the container to start.
 * Waiting for the client ensures that the client misses no output, and that the command never runs without
 * the client's knowledge, on this node or another.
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
