/**
 * Claims on published ports. A fixed port is open on every machine, so only one deployment can have it: the
 * first to claim the port.
 */
import { causeText } from "../causes/cause.ts";
import { advise } from "../problems/advice-text.ts";
import type { Problem } from "../problems/problem.ts";
import { anyPort, deploymentName, type PortSpec } from "../deployment/spec.ts";
import { placeOf, type HostPort } from "./host-port.ts";

/** Returns the host address and port of each port that is published under a fixed number. */
export function claimedPlaces(ports: readonly PortSpec[]): readonly HostPort[] {
  return ports.filter(({ published = anyPort }) => published !== anyPort).map(placeOf);
}

/** Returns whether one of `held` includes all of `place`. A port on one address does not include the same port on all addresses. */
export function isCovered(held: readonly HostPort[], place: HostPort): boolean {
  return held.some(
    ({ port, protocol, address, local }) =>
      port === place.port &&
      protocol === place.protocol &&
      ((address === undefined && local === undefined) ||
        (address === place.address && local === place.local)),
  );
}

export interface PortHolder {
  /** Such as `8080/tcp`. */
  readonly port: string;
  readonly holder: string;
}

/** Maximum number of conflicting ports that an error lists. */
const holdersShown = 5;

export function takenPortsProblem(
  key: { readonly namespace: string; readonly name: string },
  taken: readonly PortHolder[],
): Problem | undefined {
  if (taken.length === 0) return undefined;
  const reasons = new Set(taken.map((one) => causeText("port-taken", { port: one.port, other: one.holder })));
  return {
    code: "unplaceable",
    message: `${deploymentName(key)} cannot publish its ports: ${[...reasons].toSorted().slice(0, holdersShown).join("; ")}`,
    ...advise`this deployment was not changed; publish another port, or free the taken port first. ${{ kind: "list-deployments" }} shows the ports of deployments`,
  };
}
