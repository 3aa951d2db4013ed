/** Decides which closed destinations a replica may connect to. */
import {
  destinations,
  nodeAsHost,
  ofMachine,
  type DeploymentSpec,
  type Destination,
  type ReplicaTemplate,
} from "../deployment/spec.ts";

/** A version that was stored before the whole fleet was upgraded has no `reach`, and keeps all destinations. */
export function destinationsOf(template: ReplicaTemplate): readonly Destination[] {
  const { reach, networkMode } = template;
  if (reach === undefined || networkMode === ofMachine) return destinations;
  return destinations.filter((one) => reach.includes(one) || (one === "machines" && namesNode(template)));
}

export function namesNode({ extraHosts = [] }: ReplicaTemplate): boolean {
  return extraHosts.some((host) => host.endsWith(`:${nodeAsHost}`));
}

/** Returns the spec as its user wrote it, for a comparison of a stored spec with a declared one. */
export function withoutEmptyReach(spec: DeploymentSpec): DeploymentSpec {
  const { reach, ...template } = spec.template;
  return reach?.length === 0 ? { ...spec, template } : spec;
}
