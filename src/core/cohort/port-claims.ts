/**
 * Computes since when a deployment has claimed each of its published ports, from its version history. If two
 * deployments publish the same port, the older claim wins.
 */
import type { DeploymentEndpoints } from "../../model/network/endpoints.ts";
import { claimedPlaces, isCovered } from "../../model/network/port-claims.ts";
import { placeOf, type HostPort } from "../../model/network/host-port.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { portsOf } from "../../model/deployment/template.ts";
import type { CohortState } from "./state.ts";

type Versions = Pick<CohortState, "declaredMs" | "spec" | "rollout" | "promises" | "templates">;

/**
 * Returns the `portsClaimedMs` field of the endpoint list: the start of the claim on each port. The field is
 * omitted when every claim is as old as the deployment.
 */
export function portsClaimedField(state: Versions): Pick<DeploymentEndpoints, "portsClaimedMs"> {
  const times = portsOf(state.spec.template).map((port) =>
    claimedPlaces([port]).length === 0 ? state.declaredMs : claimedMs(state, placeOf(port)),
  );
  return times.every((ms) => ms === state.declaredMs) ? {} : { portsClaimedMs: times };
}

/** Returns the time since which every version has published the port. */
function claimedMs({ declaredMs, rollout, promises, templates }: Versions, place: HostPort): number {
  if (rollout === undefined) return declaredMs;
  const publishes = (template: ReplicaTemplate | undefined): boolean =>
    template !== undefined && isCovered(claimedPlaces(portsOf(template)), place);
  // Ignore versions with a higher number than the current one: they are cancelled held updates, which never
  // took effect.
  const earlier = rollout.former.filter(({ version }) => version < rollout.version);
  let first: { readonly version: number; readonly declaredMs: number } = rollout;
  for (const version of earlier.toSorted((a, b) => b.version - a.version)) {
    if (!publishes(version.template)) return first.declaredMs;
    first = version;
  }
  // All versions in the history publish the port, but older versions may have been trimmed, so the claim's
  // true start is unknown. If a replica publishes the port, this deployment owns the port, so date the claim
  // from the deployment's creation.
  const hasReplica = promises.values().some(({ templateHash }) => publishes(templates.get(templateHash)));
  return first.version === 1 || hasReplica ? declaredMs : first.declaredMs;
}
