/** Translates the routes of Ingresses and HTTPRoutes into the `hosts` of the workloads behind their Services. */
import type { Service } from "kubernetes-types/core/v1";
import { order } from "../../../manifest/canonical.ts";
import { unverifiedFields } from "../../../model/ingress/verifiers.ts";
import { memoized } from "../../memoized.ts";
import { formatKey, type KubernetesObject } from "../../object.ts";
import { policyKinds } from "../../resources.ts";
import type { DraftMap } from "../draft.ts";
import type { Field } from "../field.ts";
import { MultiMap, ObjectIndex } from "../object-index.ts";
import type { Workload } from "../workload.ts";
import { guardFieldsOf, mayProtect } from "./guards.ts";
import { routesOfHttpRoute } from "./http-routes.ts";
import { routesOfIngress } from "./ingresses.ts";
import type { ExposedPort } from "./policies.ts";
import { routeBackendsOf, type RouteBackend } from "./route-backends.ts";
import { covers, isRestricted, resolveTarget, type Route } from "./route.ts";
import { selectedByService } from "./services.ts";
import { certificateOf } from "./tls-secrets.ts";

export interface Host extends ExposedPort {
  /** The item of `hosts`. */
  readonly item: Field<DraftMap>;
  /** The item only responds with 503 for a path whose Service has no workload, and may be omitted. */
  readonly isPlaceholder?: boolean;
}

const closed = (route: Route): Route => ({ ...route, fields: { ...route.fields, ...unverifiedFields } });
const placeOf = (one: Route) => `${one.isExact ? "exactly " : ""}${one.host.value}${one.path.value ?? "/"}`;

/** Returns all routes in their order of precedence. A restricted route wins. Among HTTPRoutes, the oldest wins. */
export const allRoutesOf = memoized((index: ObjectIndex): readonly Route[] => {
  const created = ({ value }: Field<KubernetesObject>) => value?.metadata.creationTimestamp ?? "~";
  const httpRoutes = index
    .ofKind<KubernetesObject>("HTTPRoute")
    .sort((a, b) => order(created(a), created(b)));
  const rank = ({ role, weightTotal }: Route) => (weightTotal === undefined ? Number(role === "default") : 2);
  const openness = (route: Route) => Number(!route.guard) + Number(!isRestricted(route));
  const policies = policyKinds.flatMap((kind) => index.ofKind(kind));
  const isClosed = (route: Route) =>
    route.role === "refused" || policies.some((policy) => mayProtect(policy, route, index));
  return [
    ...index.ofKind("Ingress").flatMap((root) => routesOfIngress(root.as())),
    ...httpRoutes.flatMap((root) => routesOfHttpRoute(root.as(), index)),
  ]
    .map((route) => (isClosed(route) ? closed(route) : route))
    .sort((a, b) => rank(a) - rank(b) || openness(a) - openness(b));
});

/** Returns whether a `refused` route of the objects has a path that none of their ordinary routes restricts. */
export function closesPaths(objects: readonly KubernetesObject[]): boolean {
  const routes = allRoutesOf(new ObjectIndex(objects, []));
  const restricted = new Set(routes.filter((one) => !one.role && isRestricted(one)).map(placeOf));
  return routes.some((one) => one.role === "refused" && !restricted.has(placeOf(one)));
}

export function selectedByRoutes(
  routes: readonly Pick<Route, "targets">[],
  index: ObjectIndex,
): readonly Workload[] {
  return routes
    .flatMap(({ targets }) => targets.flatMap(({ name }) => index.get<Service>("Service", name.value) ?? []))
    .flatMap((service) => selectedByService(service, index));
}

/** Returns one route for each host and path, with its canary. */
function servedRoutesOf(index: ObjectIndex): readonly Route[] {
  const served = new Map<string, Route>();
  const targetsOf = ({ targets }: Route) =>
    targets.map(({ name, port }) => `${name.value}:${port.value}`).join();
  for (const route of allRoutesOf(index).filter(({ role }) => role !== "redirect")) {
    const { path, origin, weightTotal } = route;
    const place = placeOf(route);
    const first = served.get(place);
    if (first === undefined) {
      if (weightTotal === undefined) served.set(place, route);
      else path.note(`this canary gets requests once another Ingress routes ${place}`);
    } else if (first.role === "refused") {
      if (!isRestricted(route)) path.warning(`gets 503 until you delete ${formatKey(first.origin.object)}`);
      served.set(place, isRestricted(route) ? route : closed(route));
    } else if (weightTotal !== undefined && first.targets.length === 1) {
      const weight = weightTotal - (route.targets[0]?.weight ?? 0);
      if (route.guard ? !first.guard : isRestricted(route) && !isRestricted(first))
        (route.guard ?? route).origin.warning(
          `this canary gets no requests, because it has the options of ${formatKey(first.origin.object)}: add the restriction there`,
        );
      else if (selectedByRoutes([route], index).length > 0)
        served.set(place, {
          ...first,
          targets: [...first.targets.map((one) => ({ ...one, weight })), ...route.targets],
        });
    } else if (
      route.role === first.role &&
      (first.origin.object !== origin.object || targetsOf(first) !== targetsOf(route))
    ) {
      // Helm creates a renamed Ingress before it deletes the old one, so a duplicate cannot be an error.
      path.warning(
        `is ignored with its annotations, because ${formatKey(first.origin.object)} also routes ${place}`,
      );
      first.path.warning(`takes precedence over ${formatKey(origin.object)}, which also routes ${place}`);
    }
  }
  return [...served.values()];
}

/** An HTTPRoute responds with 500 for the share of a Service that does not exist. */
function resolve(route: Route, index: ObjectIndex) {
  const references = route.targets.flatMap((target) => resolveTarget(target, index) ?? []);
  const backends = routeBackendsOf(references, index);
  if (route.origin.object.kind === "Ingress") return { route, backends };
  const [found = 0, total = 0] = [references, route.targets].map((all) =>
    all.reduce((sum: number, { weight = 1 }) => sum + weight, 0),
  );
  const usesHttp2 = references.some(({ port }) => port.value?.appProtocol === "kubernetes.io/h2c");
  const fields = { ...route.fields, protocol: usesHttp2 ? "h2c" : undefined };
  const errorPercent = backends.length === 0 ? 100 : Math.round(100 - (100 * found) / total) || undefined;
  return { route: { ...route, fields }, backends, errorPercent };
}

export function translateHosts(index: ObjectIndex): MultiMap<Workload, Host> {
  const hosts = new MultiMap<Workload, Host>();
  const redirected = new Set(allRoutesOf(index).map(({ role, host }) => role === "redirect" && host.value));
  const routes = servedRoutesOf(index);
  const all = routes.map((route) => resolve(route, index));
  const certificates = new Map<string | undefined, Field<string>>();
  const certified = new Set<string>();
  for (const { route, backends, errorPercent } of all) {
    const { host } = route;
    const certificate = certificateOf(route, index);
    const first = certificates.get(host.value) ?? certificate;
    if (first !== undefined) certificates.set(host.value, first);
    if (first !== undefined && certificate?.value !== first.value)
      certificate?.warning(
        `is ignored, because ${formatKey(first.object)} has another Secret for ${host.value}`,
      );
    // Another workload of the host carries a path that has none, so that no shorter path gets the requests.
    const carriers: readonly RouteBackend[] | undefined =
      backends.length > 0 || errorPercent === undefined
        ? backends
        : all
            .find((one) => one.route.host.value === host.value && one.backends.length > 0)
            ?.backends.slice(0, 1);
    const guardFields = guardFieldsOf(route, routes, index);
    for (const { workload, target, backends } of carriers ?? []) {
      // The size of `hosts` is limited, so a workload names each certificate once.
      const id = `${workload.name} ${host.value} ${certificate?.value}`;
      const item = route.origin.with({
        host,
        path: itemPathOf(route),
        exact: route.isExact || undefined,
        port: target,
        backends,
        errorPercent,
        certificate: certificate?.value === first?.value && !certified.has(id) ? certificate : undefined,
        ...route.fields,
        ...guardFields,
        ...(redirected.has(host.value) && { redirect: undefined }),
      });
      certified.add(id);
      hosts.add(workload, { item, container: target, protocol: "tcp" });
    }
  }
  const served = all.filter(({ backends }) => backends.length > 0);
  for (const { route, backends, errorPercent } of all) {
    if (backends.length > 0) continue;
    const ofHost = served.filter((one) => one.route.host.value === route.host.value);
    if (errorPercent !== undefined && ofHost.length > 0) continue;
    // A wildcard must not get the requests of a restricted route either.
    const broader = isRestricted(route) ? [...ofHost, ...served] : ofHost;
    const [shorter] = broader.find((one) => covers(one.route, route))?.backends ?? [];
    if (shorter !== undefined) hosts.add(shorter.workload, placeholderOf(route, shorter.target));
  }
  return hosts;
}

function itemPathOf({ path, isTextPrefix }: Route): Field<string> {
  return path.map((text) => (isTextPrefix ? `${text}*` : text));
}

/** With the weight 0, no request reaches the workload that has the item. */
function placeholderOf(route: Route, port: number): Host {
  const { origin, host, isExact, fields } = route;
  const item = origin.with({
    host,
    path: itemPathOf(route),
    exact: isExact || undefined,
    port,
    backends: fields["backends"] ?? { none: 0 },
    redirect: fields["redirect"],
  });
  return { item, container: port, protocol: "tcp", isPlaceholder: !isRestricted(route) };
}
