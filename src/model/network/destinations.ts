/** Decides which closed destinations a replica may connect to. */
import {
  destinations,
  nodeAsHost,
  ofMachine,
  type Destination,
  type ReplicaTemplate,
} from "../deployment/spec.ts";

/** A version that was stored before the whole fleet was upgraded has no `reach`, and keeps all destinations. */
export function destinationsOf({
  reach,
  networkMode,
  extraHosts = [],
}: ReplicaTemplate): readonly Destination[] {
  if (reach === undefined || networkMode === ofMachine) return destinations;
  const namesNode = extraHosts.some((host) => host.endsWith(`:${nodeAsHost}`));
  return destinations.filter((one) => reach.includes(one) || (one === "machines" && namesNode));
}
