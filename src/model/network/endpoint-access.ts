/** The limits of a replica's endpoint. A template of protocol 6 has no `reach`, and its endpoint has none. */
import type { Destination, PortSpec, ReplicaTemplate } from "../deployment/spec.ts";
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
