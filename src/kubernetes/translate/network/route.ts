/** A route: one host and path of an Ingress or HTTPRoute. */
import type { Service } from "kubernetes-types/core/v1";
import { wildcardOver } from "../../../model/ingress/owners.ts";
import { anyHost } from "../../../model/ingress/site-values.ts";
import type { DraftMap } from "../draft.ts";
import type { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { ServiceReference } from "./route-backends.ts";

export interface Target {
  readonly name: Field<string>;
  readonly port: Field<string | number>;
  readonly weight?: number;
}

/** A Service, or the routes of a host. Without a name, the host is that of the request. */
export type VerifierAddress =
  | { readonly service: string; readonly namespace: string; readonly port: number }
  | { readonly host: string | undefined };

export interface ForwardAuth {
  readonly origin: Field;
  readonly address: VerifierAddress;
  /** The fields of `auth`, except `service` and `port`. */
  readonly fields: DraftMap & { readonly path: string };
}

/** The authentication of a route. `problem` says why it cannot be converted, and what to write instead. */
export type Guard = ForwardAuth | { readonly origin: Field; readonly problem: string };

export interface Route {
  readonly origin: Field;
  readonly host: Field<string>;
  /** Absent for all paths. */
  readonly path: Field<string>;
  readonly isExact: boolean;
  /** Whether `/admin` also matches `/admin.php`, as in nginx. Only restricted routes have this. */
  readonly isTextPrefix?: boolean;
  /**
   * A `default` route yields to any other, and a `redirect` route sends its host's plain HTTP to HTTPS.
   * A `refused` route closes a path, unless another route restricts that path.
   */
  readonly role?: "default" | "redirect" | "refused" | undefined;
  /** Set for a canary, whose target takes its weight out of this total from the route with the same path. */
  readonly weightTotal?: number | undefined;
  readonly targets: readonly Target[];
  /** The TLS Secrets to try, in order. A Secret that `isListed` for the host must be valid for it. */
  readonly secrets: readonly { readonly name: Field<string>; readonly isListed: boolean }[];
  /** Options of the item of `hosts`. */
  readonly fields: DraftMap;
  readonly guard?: Guard | undefined;
}

/** Marks the Ingress that the API server stores in place of a protected route that it has refused. */
export const refusedAnnotation = "muster/refused";

/** Returns whether a route has authentication or a list of addresses, or is closed. */
export function isRestricted({ guard, fields }: Pick<Route, "guard" | "fields">): boolean {
  return (guard ?? fields["addresses"] ?? fields["backends"]) !== undefined;
}

/** Returns whether the first route would get the requests of `other` if that route did not exist. */
export function covers({ host, path, isExact }: Route, other: Pick<Route, "host" | "path">): boolean {
  const name = other.host.value ?? "";
  if (isExact || (host.value !== name && host.value !== anyHost && host.value !== wildcardOver(name)))
    return false;
  return `${other.path.value ?? ""}/`.startsWith((path.value ?? "").replace(/\/?$/, "/"));
}

/** Matches the usual names of the classes, gateways and entry points that are not public. */
export const internalPattern = /internal|private|intranet|tailscale|vpn|(?<![a-z])r?ilb/i;
export const isPublic = "Muster's ingress serves every client that reaches a node";

export function serviceWithPort({ name, port: wanted }: Target, index: ObjectIndex) {
  const service = index.get<Service>("Service", name.value);
  const port = service
    ?.get("spec")
    .get("ports")
    .items()
    .find(({ value }) => value?.protocol !== "UDP" && [value?.name, value?.port].includes(wanted.value));
  return { service, port };
}

export function resolveTarget(target: Target, index: ObjectIndex): ServiceReference | undefined {
  const { name, weight } = target;
  if (!name.isSet) return undefined;
  const { service, port } = serviceWithPort(target, index);
  if (service === undefined)
    return name.note(`service/${name.value} does not exist yet; its paths are served once it does`);
  return port === undefined
    ? target.port.note(`service/${name.value} has no such TCP port, so this path is not served`)
    : { origin: name, service, port, weight };
}
