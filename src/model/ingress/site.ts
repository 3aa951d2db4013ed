/**
 * Parses the items of `programs.entrance` into sites with defaults. Nothing else validates that JSON, because
 * the API accepts any value in `programs`. site-values.ts defines the allowed characters. Only header values
 * can contain spaces, quotes, `#`, `$` or `%`, so only they need quoting in the proxy's configuration.
 */
import { ok, refused, type Outcome } from "../outcome.ts";
import { omitUndefined } from "../omit-undefined.ts";
import type { Json } from "../deployment/programs.ts";
import type { PortSpec } from "../deployment/spec.ts";
import { anyHost, isList, isMap, itemOfText, pathEnd, shown, siteValues } from "./site-values.ts";
import type { Auth, CertificateReference, Cors, Header, RateLimit, SitePath, User } from "./site-values.ts";

export type { Auth, Header, RateLimit, User } from "./site-values.ts";
export { ingressProgram } from "./host-ports.ts";

export const sitesMax = 128;
export const httpsPort = 443;

interface Named {
  /** Lower-case ASCII without a trailing dot. The `*` in `*.example.org` matches one label. May be `anyHost`. */
  readonly host: string;
}

interface AddressFilter {
  /**
   * Allowed client networks, such as `192.0.2.0/24` and `2001:db8::/32`, or single addresses. An empty list
   * allows all.
   */
  readonly addresses: readonly string[];
}

interface HttpSettings extends Named, SitePath, AddressFilter {
  /** Whether plain HTTP is redirected to HTTPS. If false, the site is served over both protocols. */
  readonly redirect: boolean;
  /** Headers to set in each response. An empty value removes the header. */
  readonly headers: readonly Header[];
  /** Users for basic authentication. An empty list disables authentication. */
  readonly users: readonly User[];
  /** Applies per client address and per node. */
  readonly rateLimit?: RateLimit;
  readonly cors?: Cors;
  /** Applies to all paths of the host. */
  readonly certificate?: CertificateReference;
}

interface BackendSettings {
  /** The replicas' port. */
  readonly port: number;
  /** The weight of each group that the replicas belong to. If set, other deployments may serve the site too. */
  readonly backends?: Readonly<Record<string, number>>;
  /** How long the proxy waits for data from a replica before it times out. */
  readonly timeoutMs: number;
  /** The PROXY protocol version with which the client's address is sent to the replica. */
  readonly proxyProtocol?: "v1" | "v2";
}

/** A site whose requests are proxied to the replicas. */
export interface WebSite extends HttpSettings, BackendSettings {
  readonly kind: "web";
  readonly protocol: "http" | "h2c" | "https";
  /** Always false for the path `/`. */
  readonly stripPath: boolean;
  readonly sticky: boolean;
  readonly maxBodyBytes?: number;
  readonly errorPercent?: number;
  /** Headers to set in each request. An empty value removes the header. */
  readonly requestHeaders: readonly Header[];
  readonly auth?: Auth;
}

/** A site that responds with a permanent redirect. */
export interface RedirectSite extends HttpSettings {
  readonly kind: "redirect";
  /**
   * `https://example.org` or `https://example.org:8443/shop`, without a trailing slash. The request's path
   * and query are appended.
   */
  readonly to: string;
}

/**
 * TLS passthrough: connections are routed by SNI and forwarded unchanged. The ingress needs no certificate.
 */
export interface TlsSite extends Named, AddressFilter, BackendSettings {
  readonly kind: "tls";
  /** The port on which the ingress listens. Never 80. */
  readonly listen: number;
}

/**
 * A placeholder for an invalid item. Requests for the item's host and path must get an error. Otherwise a
 * site with a shorter prefix could serve a path that was meant to be password-protected.
 */
export interface ClosedSite extends Named, SitePath {
  readonly kind: "closed";
  readonly why: string;
}

export type Site = WebSite | RedirectSite | TlsSite | ClosedSite;

export interface SiteError {
  /** The item's index, then its field. Empty for an error in the list as a whole. */
  readonly at: readonly (string | number)[];
  /** Never contains a password hash. */
  readonly message: string;
}

export interface Sites {
  /** No two have the same host and prefix, or the same host and `listen`. */
  readonly sites: readonly Site[];
  readonly faults: readonly SiteError[];
}

export type SiteField = keyof typeof siteValues;

const httpFields = [
  "host",
  "path",
  "addresses",
  "redirect",
  "headers",
  "users",
  "rateLimit",
  "exact",
  "cors",
  "certificate",
] as const;
const backendFields = ["port", "backends", "protocol", "timeout", "proxyProtocol"] as const;
const fieldsOf: Readonly<Record<Exclude<Site["kind"], "closed">, readonly SiteField[]>> = {
  web: [
    ...httpFields,
    ...backendFields,
    "stripPath",
    "sticky",
    "maxBody",
    "requestHeaders",
    "errorPercent",
    "auth",
  ],
  redirect: [...httpFields, "redirectTo"],
  tls: ["host", "addresses", "listen", ...backendFields],
};
const misplaced = {
  web: "is only for protocol: tls",
  redirect: "cannot be combined with redirectTo: no request reaches a replica",
  tls: "cannot be combined with protocol: tls, where the ingress sees no requests",
};

const root: SitePath = { path: "/", prefix: "/" };
const timeoutMsOf = { web: 60_000, tls: 3_600_000 };

/** Placeholder ports, for validating items before the deployment's ports are known. */
export const somePort: readonly PortSpec[] = [{ container: 80, protocol: "tcp" }];

/** Parses the settings. `ports` are the deployment's ports. */
export function readSites(settings: Json, ports: readonly PortSpec[]): Sites {
  if (!isList(settings) || settings.length > sitesMax) {
    const message = isList(settings)
      ? `more than ${sitesMax} hosts`
      : `expected a list such as [{host: shop.example.org}], found ${shown(settings)}`;
    return { sites: [], faults: [{ at: [], message }] };
  }
  const faults: SiteError[] = [];
  const sites = new Map<string, Site>();
  const closedHosts = new Map<string, ClosedSite>();
  for (const [index, written] of settings.entries()) {
    const item = typeof written === "string" ? itemOfText(written) : written;
    const read = readSite(item, ports);
    const own = read.ok ? clashesOf(read.value, sites) : read.error;
    faults.push(...own.map(({ at, message }) => ({ at: [index, ...at], message })));
    const [fault] = own;
    if (fault === undefined) {
      if (read.ok) sites.set(placeOfSite(read.value), read.value);
      continue;
    }
    if (!isMap(item) || item["protocol"] === "tls") continue;
    const [host, path] = [siteValues.host(item["host"] ?? null), pathOf(item)];
    if (!host.ok) continue;
    const closed = { kind: "closed", host: host.value, why: formatSiteError(fault) } as const;
    // With an invalid path, there is no way to tell which requests the item should protect, so block the
    // whole host.
    if (path.ok) sites.set(placeOfSite({ ...closed, ...path.value }), { ...closed, ...path.value });
    else closedHosts.set(host.value, { ...closed, ...root });
  }
  const others = [...sites.values()].filter(({ kind, host }) => kind === "tls" || !closedHosts.has(host));
  return { sites: [...others, ...closedHosts.values()], faults };
}

/** Formats an error as `item 2, port: ...`, or as `port: ...` within one item. */
export function formatSiteError({ at, message }: SiteError): string {
  const place = at.map((key) => (typeof key === "number" ? `item ${key + 1}` : key)).join(", ");
  return place === "" ? message : `${place}: ${message}`;
}

/** Returns the key that must be unique among sites: `shop.example.org/api/`, `mail.example.org:993`. */
export function placeOfSite(site: Site): string {
  return site.kind === "tls" ? `${site.host}:${site.listen}` : `${site.host}${site.prefix}`;
}

function clashesOf(site: Site, earlier: ReadonlyMap<string, Site>): readonly SiteError[] {
  if (earlier.has(placeOfSite(site)))
    return [{ at: [], message: `${placeOfSite(site).replace(pathEnd, "")} is listed more than once` }];
  const isPassed = (one: Site): boolean => one.kind === "tls" && one.listen === httpsPort;
  // An item with `redirect: false` does not conflict with TLS passthrough for the same host. Such an item can
  // serve only plain HTTP, for example the replica's own ACME challenges.
  const needsHttps = (one: Site): boolean => one.kind === "closed" || (one.kind !== "tls" && one.redirect);
  const isRival = (other: Site): boolean =>
    other.host === site.host && (isPassed(site) ? needsHttps(other) : needsHttps(site) && isPassed(other));
  const message = `${site.host} uses TLS passthrough on port ${httpsPort}, so the ingress cannot also serve its HTTPS requests; an item with redirect: false serves its plain HTTP`;
  return [...earlier.values()].some(isRival) ? [{ at: [], message }] : [];
}

type Values = {
  -readonly [Field in SiteField]?: Extract<ReturnType<(typeof siteValues)[Field]>, { ok: true }>["value"];
};

function isField(key: string): key is SiteField {
  return Object.hasOwn(siteValues, key);
}

function pathOf({ path = "/", exact = false }: Readonly<Record<string, Json>>): Outcome<SitePath, string> {
  const [read, isExact] = [siteValues.path(path), siteValues.exact(exact)];
  if (!read.ok || !isExact.ok || !isExact.value || typeof path !== "string") return read;
  return path.includes("*")
    ? refused("an exact path cannot end in *")
    : ok({ ...read.value, prefix: path.trim() + pathEnd });
}

/** Returns `/api` for whole segments, `/api*` for any continuation, and `/api$` for an exact path. */
export function formatSitePath({ path, prefix }: SitePath): string {
  if (prefix.endsWith(pathEnd)) return `${prefix.slice(0, -pathEnd.length)}$`;
  return prefix.endsWith("/") ? path : `${path}*`;
}

function readSite(item: Json, ports: readonly PortSpec[]): Outcome<Site, readonly SiteError[]> {
  if (!isMap(item))
    return refused([{ at: [], message: `expected a name, or a map with host, found ${shown(item)}` }]);
  const kind = item["protocol"] === "tls" ? "tls" : item["redirectTo"] === undefined ? "web" : "redirect";
  const faults: SiteError[] = [];
  const values: Values = {};
  for (const [key, given] of Object.entries(item)) {
    if (!isField(key)) {
      faults.push({
        at: [],
        message: `a host has no field ${shown(key)}; valid fields are ${fieldsOf[kind].join(", ")}`,
      });
      continue;
    }
    const value = fieldsOf[kind].includes(key) ? siteValues[key](given) : refused(misplaced[kind]);
    if (value.ok) Object.assign(values, { [key]: value.value });
    else faults.push({ at: [key], message: value.error });
  }
  const path = pathOf(item);
  if (path.ok) values.path = path.value;
  else if (values.path !== undefined) faults.push({ at: ["path"], message: path.error });
  if (item["host"] === undefined) faults.push({ at: [], message: "the field host is missing" });
  if (values.host === undefined || faults.length > 0) return refused(faults);
  const site = siteOf(values.host, values, ports);
  return site.ok ? site : refused([site.error]);
}

function siteOf(host: string, values: Values, ports: readonly PortSpec[]): Outcome<Site, SiteError> {
  const {
    path = root,
    addresses = [],
    redirect = host !== anyHost,
    headers = [],
    users = [],
    rateLimit,
    cors,
    certificate,
  } = values;
  if (host === anyHost && (redirect || certificate || values.protocol === "tls"))
    return refused({
      at: [redirect ? "redirect" : certificate ? "certificate" : "protocol"],
      message: "the host * serves only plain HTTP, because no certificate covers it; name a host",
    });
  const answers = {
    host,
    ...path,
    addresses,
    redirect,
    headers,
    users,
    ...omitUndefined({ rateLimit, cors, certificate }),
  };
  if (values.redirectTo !== undefined) {
    const isCircle = `${values.redirectTo}/`.startsWith(`https://${host}${path.prefix}`);
    return isCircle || values.redirectTo === `https://${host}`
      ? refused({ at: ["redirectTo"], message: "redirects to this same host and path, in an endless loop" })
      : ok({ kind: "redirect", ...answers, to: values.redirectTo });
  }
  const port = values.port === undefined ? onlyPort(ports) : ok(values.port);
  if (!port.ok) return refused({ at: [], message: `${host} needs a port: ${port.error}` });
  const { protocol = "http", proxyProtocol, maxBody, sticky = false, requestHeaders = [] } = values;
  const timeoutMs = values.timeout ?? timeoutMsOf[protocol === "tls" ? "tls" : "web"];
  const leads = {
    port: port.value,
    timeoutMs,
    ...(values.backends && { backends: values.backends }),
    ...(proxyProtocol && { proxyProtocol }),
  };
  if (protocol === "tls")
    return ok({ kind: "tls", host, addresses, listen: values.listen ?? httpsPort, ...leads });
  const stripPath = values.stripPath === true && path.path !== "/";
  const optional = omitUndefined({
    maxBodyBytes: maxBody,
    errorPercent: values.errorPercent,
    auth: values.auth,
  });
  return ok({ kind: "web", ...answers, ...leads, protocol, stripPath, sticky, requestHeaders, ...optional });
}

/** Returns a site with default options, whose replicas serve HTTP on `port`. */
export function plainSiteOn(port: number): WebSite {
  const lists = { addresses: [], headers: [], users: [], requestHeaders: [] };
  const flags = { redirect: false, stripPath: false, sticky: false };
  return {
    kind: "web",
    host: anyHost,
    ...root,
    port,
    protocol: "http",
    timeoutMs: timeoutMsOf.web,
    ...lists,
    ...flags,
  };
}

function onlyPort(ports: readonly PortSpec[]): Outcome<number, string> {
  const numbers = [
    ...new Set(ports.filter(({ protocol }) => protocol === "tcp").map(({ container }) => container)),
  ];
  const [only] = numbers;
  if (only !== undefined && numbers.length === 1) return ok(only);
  const has = only === undefined ? "no TCP port" : `the ports ${numbers.join(", ")}`;
  return refused(
    `the deployment declares ${has}; specify the port that serves this host, as in {host: NAME, port: ${only ?? 80}}`,
  );
}
