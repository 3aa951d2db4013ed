/**
 * Computes HAProxy's desired state as a pure function of the routes, the certificates, and which deployment
 * owns each host. A site is one host and path (or TLS port) that a deployment serves, and gets one HAProxy
 * backend.
 */
import { createHash } from "node:crypto";
import { isIP } from "node:net";
import { formatSiteError, httpsPort, plainSiteOn, readSites } from "../../model/ingress/site.ts";
import type { InvalidItem } from "../../model/ingress/status.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { Route } from "../../model/watch/route.ts";
import { hostsForwardingChallenges, nothingCertified, passedHosts } from "./certificates/challenges.ts";
import { addedBytesOf } from "./haproxy/buffers.ts";
import { backendRules, fixedBackends, flagKey, baseConfigOf, plainRules } from "./haproxy/configuration.ts";
import type { ErrorPages } from "./haproxy/error-pages.ts";
import { authRules, identityRules, verifierKey, verifierRules } from "./haproxy/forward-auth.ts";
import { serverOptions, type BackendServers, type Server } from "./haproxy/servers.ts";
import { proxySettingsOf, type ProxySettings } from "./haproxy/settings.ts";
import { waitingRules } from "./haproxy/waiting.ts";
import type { Listening } from "./listening.ts";
import { has, placeOf, wildcardOver, type Claim, type Owners } from "../../model/ingress/owners.ts";
import type { Certified } from "./certificates/served.ts";
import { replicaWeights, restrictionsOf, servingClaims } from "../../model/ingress/shared-sites.ts";
import { accessOf, authOf, verifierUseOf } from "../../model/ingress/verifiers.ts";
import type { VerifierAccess, VerifierUse } from "../../model/ingress/verifiers.ts";

/** The start of the name of each backend that verifies its requests. */
export const authPrefix = "auth";

export interface Backend extends Claim, BackendServers {
  /** The key of the backend's entry in HAProxy's routing map. */
  readonly key: string;
  /**
   * `poolGroup`, a hyphen, and a hash of `rules`. Changing a site's options therefore creates a backend with
   * a new name.
   */
  readonly name: string;
  /**
   * Hash of the site, deployment and access restrictions. Until HAProxy is reloaded, an existing backend with
   * the same hash can safely serve this backend's requests.
   */
  readonly poolGroup: string;
  readonly rules: readonly string[];
  /** The deployments that serve the site, each with its part of `servers`. */
  readonly members: readonly (Claim & Pick<BackendServers, "servers">)[];
  /**
   * Whether the site has only default options. Such a site needs no reload, because it can use one of the
   * spare backends that every configuration predefines.
   */
  readonly isPlain: boolean;
  /** Whether a spare backend may serve the site until the reload, because the site restricts no request. */
  readonly isOpen: boolean;
  /** Set if the site has `auth`. */
  readonly verifier?: Verifier;
}

export interface Verifier extends VerifierUse {
  /** Only an `allowed` verifier has servers. */
  readonly access: VerifierAccess;
  /** The backend of the subrequests. Its `members` are empty, because it serves no site. */
  readonly backend: Backend;
}

export interface Entry {
  /** The target backend, or a literal map value. */
  readonly to: Backend | string;
  /**
   * Set only for a host with path routes. HAProxy looks up both the raw and the normalized request path, and
   * rejects the request unless both lookups yield the same `mark`. The comparison stops paths such as
   * `//admin` from bypassing access rules.
   */
  readonly mark?: string;
}

export interface Certificate {
  /** The host, or undefined for the fallback certificate. */
  readonly host: string | undefined;
  /**
   * The names below a wildcard that have their own certificate. HAProxy would otherwise prefer a wildcard's EC
   * certificate to a name's RSA certificate.
   */
  readonly excluded?: readonly string[];
  /** The file name, `HOST-CONTENT.pem`, where HOST is a hash of `host` and CONTENT is a hash of the rest. */
  readonly file: string;
  readonly pem: string;
}

export interface DesiredState {
  /** The base configuration: everything except the sites' backends. */
  readonly base: { readonly name: string; readonly text: string; readonly pages: ErrorPages };
  /** The sites' backends, with wildcards first, and then the verifiers' backends. */
  readonly backends: readonly Backend[];
  readonly entries: ReadonlyMap<string, Entry>;
  /** The certificates, with the fallback first. */
  readonly certificates: readonly Certificate[];
  /** The IDs of the running replica instances, keyed by the hash of their deployment's name. */
  readonly running: ReadonlyMap<string, ReadonlySet<string>>;
}

export interface DesiredStateInputs {
  readonly directory: string;
  readonly listening: Listening;
  readonly settings?: ProxySettings;
  readonly routes: ReadonlyMap<DeploymentName, Route>;
  readonly claims: readonly Claim[];
  readonly owners: Owners;
  readonly thumbprint: string | undefined;
  /** The key and chain of each host. */
  readonly pems: ReadonlyMap<string, string>;
  /** The keys and chains from the hosts' `certificate` fields, which take precedence. */
  readonly declaredPems?: ReadonlyMap<string, string>;
  readonly fallbackPem: string;
  readonly certified?: Certified | undefined;
}

export function digest(...parts: readonly unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 20);
}

export function claimsOf(
  deployment: DeploymentName,
  { settings, ports, hasApi, hasHostAccess }: Route,
  { further }: Listening,
): { readonly claims: readonly Claim[]; readonly invalid: readonly InvalidItem[] } {
  const { sites, faults } = readSites(settings, ports);
  const closedPortErrors = sites.flatMap((site) =>
    site.kind === "tls" && site.listen !== httpsPort && !further.includes(site.listen)
      ? `${site.host}: the ingress does not listen on port ${site.listen}; open it with muster add ingress tls-ports=${[...further, site.listen].join(",")}`
      : [],
  );
  return {
    claims: sites.map((site) => ({ deployment, site, hasApi, hasHostAccess })),
    invalid: [...faults.map(formatSiteError), ...closedPortErrors].map((fault) => ({ deployment, fault })),
  };
}

export function desiredStateOf(facts: DesiredStateInputs): DesiredState {
  const { routes, owners, thumbprint, settings = proxySettingsOf({}) } = facts;
  const serving = servingClaims(owners, facts.claims);
  const identityOf = identityRulesOf(facts.claims, serving);
  const backends = [...serving]
    .filter(([owner]) => owner.site.kind !== "closed")
    .map(([owner, claims]) => backendOf(owner, claims, routes, identityOf(claims)))
    .toSorted(
      (a, b) => Number(b.key.includes("*")) - Number(a.key.includes("*")) || (a.key < b.key ? -1 : 1),
    );
  const byKey = new Map(backends.map((backend) => [backend.key, backend]));
  const verifiers = new Map(
    backends.flatMap(({ verifier }) => (verifier ? [[verifier.backend.key, verifier.backend]] : [])),
  );
  const text = baseConfigOf({
    ...facts,
    settings,
    hasAuth: facts.claims.some(({ site }) => authOf(site) !== undefined),
    passesHttps: backends.some(({ site }) => site.kind === "tls" && site.listen === httpsPort),
    clientTimeoutMs: Math.max(
      60_000,
      ...backends.map(({ site }) => (site.kind === "web" ? site.timeoutMs : 0)),
    ),
    addedBytes: Math.max(0, ...backends.map(({ site }) => addedBytesOf(site))),
  });
  return {
    base: { name: `frame-${digest(text, [...settings.pages])}`, text, pages: settings.pages },
    backends: [...backends, ...verifiers.values()],
    entries: new Map<string, Entry>([
      ["!thumbprint", { to: thumbprint ?? "-" }],
      ...flagEntries(facts),
      ...[...verifiers].map(([key, to]): [string, Entry] => [key, { to }]),
      ...[...owners.keys()].flatMap((host) => [
        ...pathEntries(host, owners, byKey),
        ...portEntries(host, owners, byKey),
      ]),
    ]),
    certificates: certificatesOf(facts),
    running: new Map(
      [...routes].map(([deployment, { replicas, draining }]) => [
        digest(deployment),
        new Set([...replicas, ...draining].map(({ instance }) => instance)),
      ]),
    ),
  };
}

/**
 * Returns a function that computes the identity rules for the deployments of a site. A deployment trusts the identity
 * headers of each site with `auth` that it declares or shares.
 */
function identityRulesOf(
  claims: readonly Claim[],
  serving: ReadonlyMap<Claim, readonly Claim[]>,
): (members: readonly Claim[]) => readonly string[] {
  const trusted = claims.flatMap((claim) => {
    const auth = authOf(claim.site);
    return auth === undefined
      ? []
      : (serving.get(claim) ?? [claim]).map(({ deployment }) => ({ deployment, auth }));
  });
  const byDeployment = Map.groupBy(trusted, ({ deployment }) => deployment);
  return (members) => {
    const all = members.flatMap(({ deployment }) => byDeployment.get(deployment) ?? []);
    return all.length === 0 ? [] : identityRules(all.flatMap(({ auth }) => auth.headers).toSorted());
  };
}

function certificatesOf(facts: DesiredStateInputs): readonly Certificate[] {
  const { pems, declaredPems = new Map<string, string>(), owners, fallbackPem } = facts;
  const all = new Map([...pems, ...declaredPems]);
  // A name below a declared wildcard may belong to another namespace, and so keeps the certificate that it had.
  for (const host of owners.keys())
    if (!all.has(host) && declaredPems.has(wildcardOver(host)))
      all.set(host, pems.get(wildcardOver(host)) ?? fallbackPem);
  const below = Map.groupBy([...all.keys()].toSorted(), wildcardOver);
  return [[undefined, fallbackPem] as const, ...all].map(([host, pem]) => {
    const excluded = below.get(host ?? "")?.filter((name) => name !== host) ?? [];
    return { host, excluded, file: `${digest(host)}-${digest(pem, ...excluded)}.pem`, pem };
  });
}

function flagEntries({
  claims,
  owners,
  certified = nothingCertified,
}: DesiredStateInputs): [string, Entry][] {
  const sites = claims.filter((claim) => has(owners, claim)).map(({ site }) => site);
  return [
    ...[...passedHosts(sites)].map((host) => flagKey("passed", host)),
    ...[...hostsForwardingChallenges(sites, certified)].map((host) => flagKey("forward", host)),
  ].map((key) => [key, { to: "-" }]);
}

/**
 * Returns the key in HAProxy's routing map for a path (`/api`) or TLS port (`:993`) of a host. HAProxy
 * searches the map by longest prefix.
 */
function keyOf(host: string, place: string): string {
  return place.startsWith(":") ? `${place}:${host}/` : `${host}${place}`;
}

/** The owner's options apply to the whole site. Each of `claims` adds its replicas, with their port, protocol and weight. */
function backendOf(
  { deployment, site }: Claim,
  claims: readonly Claim[],
  routes: DesiredStateInputs["routes"],
  identity: readonly string[],
): Backend {
  const route = claims.map((one) => routes.get(one.deployment)).find((one) => one?.waitMs !== undefined);
  const replicasOf = (claim: Claim) => routes.get(claim.deployment)?.replicas ?? [];
  const weights = replicaWeights(claims.map((one) => ({ ...one, replicas: replicasOf(one).length })));
  const key = keyOf(site.host, placeOf(site));
  const waitMs = site.kind === "redirect" ? undefined : route?.waitMs;
  const maySleep = waitMs !== undefined;
  const [auth, use] = [authOf(site), verifierUseOf({ deployment, site })];
  const rules = [
    ...backendRules(site, digest(key), [...identity, ...(auth ? authRules(auth, digest(use)) : [])]),
    ...(maySleep ? waitingRules(site.kind === "web" && site.protocol === "https", waitMs) : []),
  ];
  // `leastconn` ignores the weights of idle servers.
  if (weights !== undefined) rules.push("balance roundrobin");
  const restrictions = restrictionsOf({ deployment, site });
  const group = `${auth ? authPrefix : ""}${digest(key, deployment, site.kind, restrictions, ...identity)}`;
  const members = claims.map((claim, index) => {
    const weight = weights?.[index];
    if (!("port" in claim.site) || weight === 0) return { ...claim, servers: [] };
    const settings = `${serverOptions(claim.site, maySleep)}${weight === undefined ? "" : ` weight ${weight}`}`;
    return { ...claim, servers: serversOf(claim, replicasOf(claim), settings, maySleep) };
  });
  const isPlain = rules.join("\n") === plainRules.join("\n");
  return {
    deployment,
    site,
    key,
    name: `${group}-${digest(rules)}`,
    poolGroup: group,
    rules,
    isPlain,
    isOpen: site.kind === "web" && restrictions.length === 0 && identity.length === 0,
    ...(use && { verifier: verifierOf(use, routes.get(use.verifier)) }),
    members,
    servers: members.flatMap(({ servers }) => servers),
    maySleep,
    clientsWait: route?.clientsWait === true,
  };
}

/** The backend exists without a route too, so a verifier that appears or disappears needs no reload. */
function verifierOf(declared: VerifierUse, route: Route | undefined): Verifier {
  // An Ingress of another namespace knows only the Service's port.
  const use = { ...declared, port: route?.targetPorts?.[declared.port] ?? declared.port };
  const access = accessOf(use, route);
  const { replicas = [], waitMs, clientsWait = false } = access === "allowed" ? { ...route } : {};
  const site = plainSiteOn(use.port);
  const claim = { deployment: use.verifier, site };
  const [id, rules, maySleep] = [digest(declared), verifierRules(waitMs), waitMs !== undefined];
  const backend = {
    ...claim,
    key: verifierKey(id),
    name: `${id}-${digest(rules)}`,
    poolGroup: id,
    rules,
    isPlain: false,
    isOpen: false,
    members: [],
    servers: serversOf(claim, replicas, serverOptions(site, maySleep), maySleep),
    maySleep,
    clientsWait,
  };
  return { ...use, access, backend };
}

function serversOf(
  { deployment, site }: Claim,
  replicas: Route["replicas"],
  settings: string,
  maySleep: boolean,
): readonly Server[] {
  return replicas.flatMap(({ replica, node, instance, ipv4, ipv6, families }) => {
    // Every node must pick the same one of the replica's addresses, because the sticky cookie is derived from
    // the address.
    const isSix = isIP(ipv4) === 0 || (families?.includes("ipv6") === true && !families.includes("ipv4"));
    if (!("port" in site) || (isSix && isIP(ipv6) === 0)) return [];
    const address = `${isSix ? `[${ipv6}]` : ipv4}:${site.port}`;
    const options = `${address} ${settings}`.trim();
    const name = `${digest(deployment)}_${instance}_${digest(options, maySleep).slice(0, 8)}`;
    return { name, options, replica: { replica, node, address } };
  });
}

/**
 * Returns the wildcard whose sites also apply to `host`. The wildcard must be owned by the same namespace,
 * with at least the host's priority.
 */
function ownWildcard(host: string, owners: Owners): string | undefined {
  const wildcard = wildcardOver(host);
  const [own, wildcardOwner] = [owners.get(host), owners.get(wildcard)];
  const isShared =
    wildcardOwner?.namespace === own?.namespace && (wildcardOwner?.priority ?? 0) >= (own?.priority ?? 0);
  return wildcard !== host && isShared ? wildcard : undefined;
}

/**
 * Returns the map entries for a host's paths. Every owned host gets an entry for `/`, so that the host's
 * requests never fall through to another namespace's wildcard.
 */
function pathEntries(host: string, owners: Owners, byKey: ReadonlyMap<string, Backend>): [string, Entry][] {
  const placesOf = (name: string) => Object.keys(owners.get(name)?.places ?? {});
  // If a deployment owns a path but has no backend, because the site is invalid or the deployment's route is
  // unknown, requests for the path get a 503.
  const pathsOf = (name: string) =>
    placesOf(name)
      .filter((place) => place.startsWith("/"))
      .map((prefix) => [prefix, byKey.get(keyOf(name, prefix)) ?? fixedBackends.closed] as const);
  const isPassed = placesOf(host).includes(`:${httpsPort}`);
  const own = pathsOf(host);
  // The host inherits no paths from its wildcard if either uses TLS passthrough, because the web sites of a
  // name with passthrough serve only plain HTTP.
  const coveringWildcard = isPassed ? undefined : ownWildcard(host, owners);
  const wildcard =
    coveringWildcard !== undefined && placesOf(coveringWildcard).includes(`:${httpsPort}`)
      ? undefined
      : coveringWildcard;
  const inherited = (wildcard === undefined ? [] : pathsOf(wildcard)).filter(
    ([prefix]) => !own.some(([wider]) => prefix.startsWith(wider)),
  );
  const otherwise = isPassed ? fixedBackends.passed : fixedBackends.unknown;
  const paths = [...new Map<string, Backend | string>([["/", otherwise], ...inherited, ...own])];
  // A verifier may have rules for paths, so a host with `auth` always gets the check for dot segments.
  const isVerified = paths.some(([, to]) => typeof to !== "string" && to.verifier !== undefined);
  if (paths.length === 1 && !isVerified) return paths.map(([prefix, to]) => [`${host}${prefix}`, { to }]);
  const isGuarded = paths.some(([, to]) =>
    typeof to === "string" ? to === fixedBackends.closed : restrictionsOf(to).length > 0,
  );
  return paths.flatMap(([prefix, to]): [string, Entry][] => {
    const mark = isGuarded ? digest(prefix.toLowerCase()) : "-";
    return [
      [`${host}${prefix}`, { to, mark }],
      [`~${host}${prefix.toLowerCase()}`, { to: mark }],
    ];
  });
}

function portEntries(host: string, owners: Owners, byKey: ReadonlyMap<string, Backend>): [string, Entry][] {
  const places = Object.keys(owners.get(host)?.places ?? {});
  const isOwn = ownWildcard(host, owners) !== undefined;
  const isTerminated = (port: string) =>
    port === `:${httpsPort}` && places.some((one) => one.startsWith("/"));
  // A wildcard with TLS passthrough must not capture the connections of a host that belongs to another
  // namespace, or whose TLS the ingress terminates. Such hosts get explicit entries.
  const shielded = Object.keys(owners.get(wildcardOver(host))?.places ?? {}).filter(
    (port) => port.startsWith(":") && (!isOwn || isTerminated(port)),
  );
  return [
    ...shielded.map((port): [string, Entry] => [
      keyOf(host, port),
      { to: port === `:${httpsPort}` ? fixedBackends.ending : fixedBackends.refusing },
    ]),
    ...places
      .filter((place) => place.startsWith(":"))
      .map((port): [string, Entry] => [
        keyOf(host, port),
        { to: byKey.get(keyOf(host, port)) ?? fixedBackends.refusing },
      ]),
  ];
}
