/** The age of a deployment's claims on its published ports, derived from the versions that it keeps. */
import type { DeploymentEndpoints } from "../../model/network/endpoints.ts";
import { claimedPlaces, isCovered } from "../../model/network/port-claims.ts";
import { placeOf, type HostPort } from "../../model/network/host-port.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { portsOf } from "../../model/deployment/template.ts";
import type { CohortState } from "./state.ts";

type Versions = Pick<CohortState, "declaredMs" | "spec" | "rollout" | "promises" | "templates">;

/** Omits the field when every claim is as old as the deployment. */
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
  // A cancelled held update has a higher number, and never took effect.
  const earlier = rollout.former.filter(({ version }) => version < rollout.version);
  let first: { readonly version: number; readonly declaredMs: number } = rollout;
  for (const version of earlier.toSorted((a, b) => b.version - a.version)) {
    if (!publishes(version.template)) return first.declaredMs;
    first = version;
  }
  // Older versions are not kept. Only the owner of a port gets a replica that publishes it.
  const hasReplica = promises.values().some(({ templateHash }) => publishes(templates.get(templateHash)));
  return first.version === 1 || hasReplica ? declaredMs : first.declaredMs;
}
