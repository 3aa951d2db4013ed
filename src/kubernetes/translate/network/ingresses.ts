/** Translates Ingresses into the `hosts` of the workloads behind their Services. */
import type { Service } from "kubernetes-types/core/v1";
import type { HTTPIngressPath, Ingress, IngressBackend } from "kubernetes-types/networking/v1";
import { formatKey } from "../../object.ts";
import type { Draft } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import { MultiMap, type ObjectIndex } from "../object-index.ts";
import type { Workload } from "../workload.ts";
import { optionsOf } from "./ingress-annotations.ts";
import type { ExposedPort } from "./policies.ts";
import { backendOf, selectedByService } from "./services.ts";

const anyHost = "*";

export interface Host extends ExposedPort {
  /** The item of `hosts`. */
  readonly item: Field<Draft>;
}

interface Route {
  readonly host: Field<string>;
  /** Absent for all paths. */
  readonly path: Field<string>;
  /** The value of `rewrite-target` that removes the path from a request, if there is one. */
  readonly strippingTarget?: string | undefined;
  readonly backend: Field<IngressBackend>;
  readonly isDefault: boolean;
}

/** The usual endings of a regular expression for a prefix, with the reference to the rest of the path. */
const prefixEndings = [
  ["(/|$)(.*)", "/$2"],
  ["/()(.*)", "/$2"],
  ["/?(.*)", "/$1"],
  ["/(.*)", "/$1"],
  ["/.*", undefined],
] as const;

function pathOf(item: Field<HTTPIngressPath>): Pick<Route, "path" | "strippingTarget"> {
  const type = item.get("pathType");
  if (type.value === "Exact")
    type.error("Exact is not supported, because the ingress matches prefixes: use Prefix");
  else choose(type, { Prefix: true, ImplementationSpecific: true });
  const path = item.get("path");
  const text = path.value ?? "";
  const [ending = "", target] = prefixEndings.find(([one]) => text.endsWith(one)) ?? [];
  const prefix = text.slice(0, text.length - ending.length);
  if (/[()[\]|^$+?\\]|\.\*/.test(prefix))
    path.error("this regular expression is not supported: use a path prefix");
  return {
    path: path.with(prefix.replace(/\/\*?$/, "") || undefined),
    strippingTarget: /^\/?\*?$/.test(text) ? "/" : target,
  };
}

function routesOf(ingress: Field<Ingress>): readonly Route[] {
  const spec = ingress.get("spec");
  const rules = spec
    .get("rules")
    .items()
    .map((rule) => ({ rule, host: rule.get("host").or(rule.with(anyHost)) }));
  const routes = rules.flatMap(({ rule, host }) =>
    rule
      .get("http")
      .get("paths")
      .items()
      .map((item) => ({ host, ...pathOf(item), backend: item.get("backend"), isDefault: false })),
  );
  const backend = spec.get("defaultBackend");
  const hosts = backend.isSet ? [backend.with(anyHost), ...rules.map(({ host }) => host)] : [];
  return [
    ...routes,
    ...hosts.map((host) => ({ host, path: backend.with<string>(undefined), backend, isDefault: true })),
  ];
}

function serviceOf({ backend }: Route, index: ObjectIndex): Field<Service> | undefined {
  return index.get("Service", backend.get("service").get("name").value);
}

export function selectedByIngress(ingress: Field<Ingress>, index: ObjectIndex): readonly Workload[] {
  return routesOf(ingress)
    .flatMap((route) => serviceOf(route, index) ?? [])
    .flatMap((service) => selectedByService(service, index));
}

function resolve(route: Route, index: ObjectIndex): ReturnType<typeof backendOf> {
  const reference = route.backend.get("service");
  if (!reference.isSet) return undefined;
  const service = serviceOf(route, index);
  if (service === undefined)
    return reference
      .get("name")
      .note(`service/${reference.value?.name} does not exist yet; its paths are served once it does`);
  const wanted = reference.get("port").get("name").or(reference.get("port").get("number"));
  const port = service
    .get("spec")
    .get("ports")
    .items()
    .find(({ value }) => value?.protocol !== "UDP" && [value?.name, value?.port].includes(wanted.value));
  if (port === undefined)
    return wanted.note(`${formatKey(service.object)} has no such TCP port, so this path is not served`);
  return backendOf(selectedByService(service, index), port, reference.get("name"), "an Ingress path");
}

function hasTls(ingress: Field<Ingress>, host: string): boolean {
  return ingress
    .get("spec")
    .get("tls")
    .items()
    .some((tls) => {
      const hosts = tls.get("hosts").value ?? [];
      return hosts.length === 0 || hosts.includes(host) || hosts.includes(host.replace(/^[^.]+/, "*"));
    });
}

export function translateIngresses(index: ObjectIndex): MultiMap<Workload, Host> {
  const hosts = new MultiMap<Workload, Host>();
  const all = index.ofKind<Ingress>("Ingress").flatMap((ingress) => {
    const routes = routesOf(ingress);
    const options = optionsOf(
      ingress,
      routes.map(({ isDefault, strippingTarget }) => (isDefault ? "/" : strippingTarget)),
    );
    return routes.map((route) => ({ ...route, ingress, options }));
  });
  const served = new Map<string, (typeof all)[number]>();
  for (const route of all.toSorted((a, b) => Number(a.isDefault) - Number(b.isDefault))) {
    const { host, path, ingress, options } = route;
    const place = `${host.value}${path.value ?? "/"}`;
    const backend = resolve(route, index);
    const first = served.get(place);
    if (first !== undefined) {
      const isRepeated =
        first.ingress === ingress && Bun.deepEquals(first.backend.value, route.backend.value);
      if (isRepeated || (route.isDefault && !first.isDefault)) continue;
      // Helm creates a renamed Ingress before it deletes the old one, so a duplicate cannot be an error.
      path.warning(
        `is ignored with its annotations, because ${formatKey(first.ingress.object)} also routes ${place}`,
      );
      first.path.warning(`takes precedence over ${formatKey(ingress.object)}, which also routes ${place}`);
      continue;
    }
    served.set(place, route);
    const isSecure = hasTls(ingress, host.value ?? anyHost);
    if (isSecure && host.value === anyHost)
      host.warning("is served over plain HTTP only: name a host to use TLS");
    if (backend === undefined) continue;
    const redirects =
      host.value !== anyHost && (options.forcesRedirect || (isSecure && options.allowsRedirect));
    const item = route.backend.with({
      host,
      path,
      port: backend.target,
      stripPath: (options.stripsPath && path.isSet) || undefined,
      redirect: redirects || options.isPassthrough ? undefined : false,
      ...options.fields,
    });
    hosts.add(backend.workload, { item, container: backend.target, protocol: "tcp" });
  }
  return hosts;
}
