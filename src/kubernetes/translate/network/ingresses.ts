/** Reads the routes of an Ingress. */
import type { HTTPIngressPath, Ingress, IngressBackend } from "kubernetes-types/networking/v1";
import { wildcardOver } from "../../../model/ingress/owners.ts";
import { anyHost } from "../../../model/ingress/site-values.ts";
import type { Field } from "../field.ts";
import { optionsOf } from "./ingress-annotations.ts";
import { isRestricted, refusedAnnotation, type Route } from "./route.ts";

interface IngressPath extends Pick<Route, "host" | "path" | "isTextPrefix"> {
  readonly isExact?: boolean;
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

function pathOf(item: Field<HTTPIngressPath>): Omit<IngressPath, "host" | "backend" | "isDefault"> {
  const path = item.get("path");
  if (item.get("pathType").value === "Exact") return { path, isExact: true, strippingTarget: "/" };
  const text = path.value ?? "";
  const [ending = "", target] = prefixEndings.find(([one]) => text.endsWith(one)) ?? [];
  const prefix = text.slice(0, text.length - ending.length);
  if (/[()[\]|^$+?\\]|\.\*/.test(prefix)) {
    path.error("this regular expression is not supported: use a path prefix");
    // Every match starts with this text. A route with authentication closes all such paths.
    const start = /^[^(]*\|/.test(prefix) ? "" : prefix.replace(/(?:.[?*]|[()[\]|^$+\\.]).*/, "");
    return { path: path.with(start.replace(/\/$/, "") || undefined), isTextPrefix: /[^/]$/.test(start) };
  }
  return {
    isTextPrefix: item.get("pathType").value !== "Prefix" && ending === "" && /[^/*]$/.test(text),
    path: path.with(prefix.replace(/\/\*?$/, "") || undefined),
    strippingTarget: /^\/?\*?$/.test(text) ? "/" : target,
  };
}

function pathsOf(ingress: Field<Ingress>): readonly IngressPath[] {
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

export function routesOfIngress(ingress: Field<Ingress>): readonly Route[] {
  const withdrawRefusals = ingress.trackRefusals();
  const paths = pathsOf(ingress);
  const strippingTargets = paths.map(({ isDefault, strippingTarget }) => (isDefault ? "/" : strippingTarget));
  const options = optionsOf(ingress, strippingTargets);
  // Any refusal could leave protected paths to a broader route, so `reportUnconverted` decides on it.
  const [refusal, ...others] =
    isRestricted(options) && !options.canary ? withdrawRefusals(options.guard !== undefined) : [];
  for (const { origin, problem } of others) origin.warning(problem);
  const guard = refusal ?? options.guard;
  const isRefused = ingress.value?.metadata?.annotations?.[refusedAnnotation] !== undefined;
  return paths.map(({ host, path, isExact = false, isTextPrefix, backend, isDefault }) => {
    const { value: name = anyHost } = host;
    const tls = ingress
      .get("spec")
      .get("tls")
      .items()
      .map((one) => ({
        name: one.get("secretName"),
        isListed:
          one.get("hosts").value?.some((listed) => [name, wildcardOver(name)].includes(listed)) ?? true,
      }));
    const isSecure = tls.some(({ isListed }) => isListed);
    if ((isSecure || options.forcesRedirect) && name === anyHost)
      host.warning("is served over plain HTTP only: name a host to use TLS");
    const redirects = name !== anyHost && (options.forcesRedirect || (isSecure && options.allowsRedirect));
    const service = backend.get("service");
    const port = service.get("port").get("name").or(service.get("port").get("number"));
    return {
      origin: backend,
      host,
      path,
      isExact,
      role: isRefused ? "refused" : isDefault ? "default" : undefined,
      guard,
      isTextPrefix: isTextPrefix === true && (isRefused || isRestricted(options)),
      weightTotal: options.canary?.total,
      targets: [{ name: service.get("name"), port, weight: options.canary?.weight ?? 1 }],
      secrets: tls
        .filter((one) => one.name.isSet && !options.isPassthrough)
        .toSorted((a, b) => Number(b.isListed) - Number(a.isListed)),
      fields: {
        stripPath: (options.stripsPath && path.isSet) || undefined,
        redirect: redirects || options.isPassthrough ? undefined : false,
        ...options.fields,
      },
    };
  });
}
