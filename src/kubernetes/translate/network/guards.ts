/** Resolves the authentication of a route to `auth`. A route whose verifier is unknown is closed. */
import type { Service } from "kubernetes-types/core/v1";
import { unverifiedFields } from "../../../model/ingress/verifiers.ts";
import type { KubernetesObject } from "../../object.ts";
import type { HttpRoute } from "../../schema/gateway-types.ts";
import { valueAt } from "../../schema/json.ts";
import type { TranslationInput } from "../translation.ts";
import type { Field } from "../field.ts";
import type { Workload } from "../workload.ts";
import { backendsOf, selectedByService } from "./services.ts";
import type { DraftMap } from "../draft.ts";
import type { ObjectIndex } from "../object-index.ts";
import { covers, serviceWithPort, type ForwardAuth, type Guard, type Route, type Target } from "./route.ts";

/** Returns the fields that the route's guard adds to its items. `routes` are all served routes. */
export function guardFieldsOf(route: Route, routes: readonly Route[], index: ObjectIndex): DraftMap {
  const { guard } = route;
  if (guard === undefined) return {};
  if ("problem" in guard) return unverifiedFields;
  const verifier = verifierOf(guard, route, routes, index);
  return verifier ? { auth: guard.origin.with({ ...verifier, ...guard.fields }) } : unverifiedFields;
}

/**
 * Reports the guards that cannot be converted. After a refusal, the object's requests go to its earlier version or
 * to a broader route, even to one that is written later. If either may be open, the object is accepted instead, and
 * its paths are closed.
 */
export function reportUnconverted(
  routes: readonly Route[],
  index: ObjectIndex,
  { isAlone, compatibility }: TranslationInput,
): void {
  const isStored = (field?: Field): boolean => field !== undefined && compatibility?.isStored(field) === true;
  const restrictingKey = /\/auth-(?:url|type)$|list-source-range$/;
  const served = routes.filter(({ weightTotal }) => weightTotal === undefined);
  for (const [guard, own] of Map.groupBy(served, (route) => route.guard)) {
    if (guard === undefined || !("problem" in guard)) continue;
    const { origin, problem } = guard;
    const root = index.get<KubernetesObject & { spec: unknown }>(origin.object.kind, origin.object.name);
    const annotations = root?.get("metadata").get("annotations").entries() ?? [];
    const auth = annotations.flatMap(([key, field]) => (restrictingKey.test(key) ? field : []));
    const addsAuth = origin.value === "ExternalAuth" || !auth.every(isStored);
    const staysProtected = auth.length > 0 && !addsAuth && isStored(root?.get("spec"));
    const mayFallThrough = (route: Route): boolean =>
      !own.some(({ host, path, isExact }) => host.value === route.host.value && !path.isSet && !isExact) ||
      served.some((other) => other.guard !== guard && covers(other, route));
    const mayBeOpen = (isStored(root?.get("kind")) ? addsAuth : isAlone) || own.some(mayFallThrough);
    if (isStored(origin) || (mayBeOpen && !staysProtected))
      origin.warning(`${problem}. Until then, its paths get 503`);
    else origin.error(`${problem}. Until then, any earlier version stays in force without this change`);
  }
}

/**
 * Returns whether another gateway's policy may protect a route. A policy that names neither a Gateway nor a stored
 * HTTPRoute covers all routes, because any of them may get the protected requests.
 */
export function mayProtect({ value: policy }: Field, { origin }: Route, index: ObjectIndex): boolean {
  const route = index.get<HttpRoute>(origin.object.kind, origin.object.name);
  const keys = ["targetRef", "targetRefs", "targetSelectors"];
  const targets = keys.flatMap((key) => valueAt(policy, "spec", key) ?? []);
  return (targets.length > 0 ? targets : [{}]).some((target) => {
    const [kind, name] = [valueAt(target, "kind"), valueAt(target, "name")];
    if (kind === "Gateway" && name) return route?.value?.spec.parentRefs?.some((one) => one.name === name);
    const named = kind === "HTTPRoute" ? index.get(kind, String(name)) : undefined;
    return named === undefined || named.object === origin.object;
  });
}

/** Returns the name of the verifier's Service, if the guard names one of its own namespace. */
export function verifierServiceOf(guard: Guard | undefined): string | undefined {
  const address = guard && "address" in guard ? guard.address : undefined;
  return address && "service" in address && address.namespace === guard?.origin.object.namespace
    ? address.service
    : undefined;
}

/** Returns the workloads behind the Services that the routes name as verifiers. Each must admit the ingress. */
export function verifyingWorkloadsOf(routes: readonly Route[], index: ObjectIndex): readonly Workload[] {
  return [...new Set(routes.map(({ guard }) => verifierServiceOf(guard)))]
    .flatMap((name) => index.get<Service>("Service", name) ?? [])
    .flatMap((service) => selectedByService(service, index));
}

/** Returns the routes that may lead to the verifier of `route`, the best match first. */
export function verifierRoutesOf({ guard, host }: Route, routes: readonly Route[]): readonly Route[] {
  if (guard === undefined || "problem" in guard || "service" in guard.address) return [];
  const name = guard.address.host ?? host.value;
  const [path = ""] = guard.fields.path.split("?");
  const request = { host: host.with(name), path: host.with(path) };
  const rank = (one: Route): number => (one.path.value?.length ?? 0) + Number(one.isExact);
  return routes
    .filter(
      (one) => one.host.value === name && (one.isExact ? one.path.value === path : covers(one, request)),
    )
    .toSorted((a, b) => rank(b) - rank(a));
}

function verifierOf(
  { origin, address, fields }: ForwardAuth,
  route: Route,
  routes: readonly Route[],
  index: ObjectIndex,
): DraftMap | undefined {
  const closed = (why: string) => origin.warning(`the paths get 503, because ${why}`);
  const own = origin.object.namespace;
  if ("service" in address && address.namespace !== own) {
    const service = `${address.namespace}/${address.service}`;
    origin.note(
      `the paths get 503 unless ${service} is also the name of the Service's workload, which needs an Ingress, and a NetworkPolicy that admits the namespace ${own}`,
    );
    return { service, port: address.port };
  }
  let target: Target | undefined;
  if ("service" in address) target = { name: origin.with(address.service), port: origin.with(address.port) };
  else {
    // The route for all paths leads to an application, which may respond with 200 to any request.
    const [found] = verifierRoutesOf(route, routes).filter(({ path }) => path.isSet);
    if (found === undefined)
      return origin.note(
        `the paths get 503 until an Ingress of this namespace routes ${fields.path} to the verifier`,
      );
    if (
      found.guard ??
      found.fields["stripPath"] ??
      (found.fields["protocol"] as Target["name"] | undefined)?.value
    )
      return closed(
        `the route for ${fields.path} has authentication, a rewrite or TLS: name the verifier's Service`,
      );
    target = found.targets[0];
  }
  const name = target?.name.value;
  const { service, port } = (target && serviceWithPort(target, index)) ?? {};
  if (service?.value?.spec?.type === "ExternalName")
    return closed(`service/${name} is an ExternalName: name the verifier's own Service`);
  if (service !== undefined && port === undefined)
    return closed(`service/${name} has no TCP port ${target?.port.value}`);
  const backends = service && port ? backendsOf(selectedByService(service, index), port) : [];
  if (backends.length === 0)
    return origin.note(`the paths get 503 until service/${name} exists and has a workload`);
  const backend =
    backends.length === 1 ? backends[0] : backends.find(({ workload }) => workload.name === name);
  return backend === undefined
    ? closed(`service/${name} selects several workloads, and none is named ${name}: narrow its selector`)
    : { service: backend.workload.name, port: backend.target };
}
