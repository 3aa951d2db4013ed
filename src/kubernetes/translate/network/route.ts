/** A route: one host and path of an Ingress or HTTPRoute. */
import type { Service } from "kubernetes-types/core/v1";
import type { DraftMap } from "../draft.ts";
import type { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { ServiceReference } from "./route-backends.ts";

export interface Target {
  readonly name: Field<string>;
  readonly port: Field<string | number>;
  readonly weight?: number;
}

export interface Route {
  readonly origin: Field;
  readonly host: Field<string>;
  /** Absent for all paths. */
  readonly path: Field<string>;
  readonly isExact: boolean;
  /** A `default` route yields to any other, and a `redirect` route sends its host's plain HTTP to HTTPS. */
  readonly role?: "default" | "redirect" | undefined;
  /** Set for a canary, whose target takes its weight out of this total from the route with the same path. */
  readonly weightTotal?: number | undefined;
  readonly targets: readonly Target[];
  /** The TLS Secrets to try, in order. A Secret that `isListed` for the host must be valid for it. */
  readonly secrets: readonly { readonly name: Field<string>; readonly isListed: boolean }[];
  /** Options of the item of `hosts`. */
  readonly fields: DraftMap;
}

/** Matches the usual names of the classes, gateways and entry points that are not public. */
export const internalPattern = /internal|private|intranet|tailscale|vpn|(?<![a-z])r?ilb/i;
export const isPublic = "Muster's ingress serves every client that reaches a node";

export function resolveTarget(
  { name, port: wanted, weight }: Target,
  index: ObjectIndex,
): ServiceReference | undefined {
  if (!name.isSet) return undefined;
  const service = index.get<Service>("Service", name.value);
  if (service === undefined)
    return name.note(`service/${name.value} does not exist yet; its paths are served once it does`);
  const port = service
    .get("spec")
    .get("ports")
    .items()
    .find(({ value }) => value?.protocol !== "UDP" && [value?.name, value?.port].includes(wanted.value));
  return port === undefined
    ? wanted.note(`service/${name.value} has no such TCP port, so this path is not served`)
    : { origin: name, service, port, weight };
}
