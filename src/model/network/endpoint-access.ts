/** The limits of a replica's endpoint. A template of protocol 6 has no `reach`, and its endpoint has none. */
import {
  deploymentName,
  type DeploymentSpec,
  type Destination,
  type PortSpec,
  type ReplicaTemplate,
} from "../deployment/spec.ts";
import { claimsOfSpec } from "../ingress/claims.ts";
import type { Problem } from "../problems/problem.ts";
import { portsOf } from "../deployment/template.ts";
import { scrapePlaceOf } from "../usage/scrape-target.ts";
import { destinationsOf } from "./destinations.ts";

export interface EndpointAccess {
  /** The closed destinations that the endpoint may connect to. Undefined means all. */
  readonly reach?: readonly Destination[];
  /** With host networking, the only ports that replicas reach at the endpoint's addresses. Undefined means all. */
  readonly hostPorts?: readonly PortSpec[];
}

export function endpointAccessOf(template: ReplicaTemplate): EndpointAccess {
  if (template.reach === undefined) return {};
  const reach = destinationsOf(template);
  if (template.networkMode !== "host") return { reach };
  const place = scrapePlaceOf(template);
  const metrics = place?.ok === true ? [{ container: place.value.port, protocol: "tcp" } as const] : [];
  return { reach, hostPorts: [...portsOf(template), ...metrics] };
}

/** With host networking, other replicas reach only the listed ports, so a host name or an alias may lead to no other. */
export function unlistedPortProblem(stored: DeploymentSpec): Problem | undefined {
  const { hostPorts } = endpointAccessOf(stored.template);
  if (hostPorts === undefined) return undefined;
  const unlisted = [
    ...claimsOfSpec(stored).flatMap(({ site }) =>
      "port" in site ? { target: site.port, protocol: "tcp" } : [],
    ),
    ...(stored.aliasMaps ?? []).flatMap(({ ports = [] }) => ports),
  ].find(
    ({ target, protocol }) => !hostPorts.some((one) => one.container === target && one.protocol === protocol),
  );
  if (unlisted === undefined) return undefined;
  const port = `${unlisted.target}/${unlisted.protocol}`;
  return {
    code: "invalid-spec",
    message: `${deploymentName(stored)} uses the host's network, and a host name or an alias leads to its unlisted port ${port}`,
    next: `add ${port} to the container's ports`,
  };
}
