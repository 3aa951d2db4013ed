/**
 * Compares the restrictions of two specs' hosts: `auth`, `users` and `addresses`. A restriction starts at once, and
 * ends only by a change of its own.
 */
import { canonicalJson } from "../canonical-json.ts";
import { programsBytesMax, type Json } from "../deployment/programs.ts";
import { deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import { portsOf } from "../deployment/template.ts";
import type { Problem } from "../problems/problem.ts";
import { shortList } from "../short-list.ts";
import { hostItemsOf, withHosts } from "./claims.ts";
import { placeOf, wildcardOver } from "./owners.ts";
import { anyHost, isList } from "./site-values.ts";
import { formatSitePath, placeOfSite, readSites, sitesMax, type Site } from "./site.ts";
import { unverifiedFaultOf } from "./verifiers.ts";

type Item = ReturnType<typeof hostItemsOf>[number];

/** `backends` stands for a converted route that is closed because its restriction is unusable. */
const fields = ["auth", "users", "addresses", "backends"] as const;
type Field = (typeof fields)[number];

/** An item of `hosts`. */
interface Entry {
  readonly item: Item;
  readonly index: number;
  readonly site: Site;
  readonly place: string;
  /** Each restriction of the item, with the verifier, the users or the networks that it admits. */
  readonly admits: ReadonlyMap<Field, ReadonlySet<string>>;
}

/** Requests that `weak` passes to the replicas, and to which `strict` applies the restrictions `missing`. */
interface Gap {
  readonly host: string;
  readonly place: string;
  readonly strict: Entry;
  readonly weak: Entry;
  readonly missing: readonly Field[];
}

type Comparison = (field: Field, strict: Entry, weak: Entry) => boolean;

/** The limit bounds the leader's work. The ingress serves no host of a longer list. */
function entriesOf(spec: DeploymentSpec): readonly Entry[] {
  const items = hostItemsOf(spec).slice(0, sitesMax);
  return items.flatMap((item, index) =>
    readSites([item], portsOf(spec.template)).sites.map((site) => {
      const admits = fields.flatMap((field): [Field, Set<string>][] => {
        if (field === "backends") return unverifiedFaultOf(site) ? [[field, new Set()]] : [];
        const given = item[field] ?? [];
        const all = (isList(given) ? given : [given]).map((one) => canonicalJson(one));
        const admitsEveryone = field === "addresses" && all.some((one) => one.endsWith('/0"'));
        return all.length === 0 || admitsEveryone ? [] : [[field, new Set(all)]];
      });
      return { item, index, site, place: placeOf(site), admits: new Map(admits) };
    }),
  );
}

const portOf = ({ site }: Entry): number | undefined => ("port" in site ? site.port : undefined);
const reachesReplicas = (entry: Entry): boolean =>
  portOf(entry) !== undefined && !entry.admits.has("backends");

/** Returns the entries that apply to a host, in the order in which the ingress tries them. */
function routesOf(entries: readonly Entry[], host: string): readonly Entry[] {
  return [host, wildcardOver(host), anyHost].flatMap((one) =>
    entries.filter(({ site }) => site.host === one).toSorted((a, b) => b.place.length - a.place.length),
  );
}

const routeAt = (routes: readonly Entry[], place: string): Entry | undefined =>
  routes.find((one) => (one.site.kind === "tls" ? place === one.place : place.startsWith(one.place)));

export function hasRestriction(spec: DeploymentSpec): boolean {
  return hostItemsOf(spec).some((item) => fields.some((field) => field in item));
}

function gapsOf(guarded: DeploymentSpec, other: DeploymentSpec, isMissing: Comparison): readonly Gap[] {
  if (!hasRestriction(guarded)) return [];
  const [ours, theirs] = [entriesOf(guarded), entriesOf(other)];
  const all = [...ours, ...theirs];
  const hosts = new Map(all.map(({ site }) => [site.host, routesOf(ours, site.host)]));
  const onAnyHost = new Map<string, readonly Entry[]>();
  const everyAt = (place: string) =>
    [...new Set(hosts.values().map((routes) => routeAt(routes, place)))].flatMap((one) => one ?? []);
  return [...hosts].flatMap(([host, strictRoutes]) => {
    const [isNew, weakRoutes] = [strictRoutes.length === 0, routesOf(theirs, host)];
    const near = isNew ? all : [...strictRoutes, ...weakRoutes];
    return [...new Set(near.map(({ place }) => place))].flatMap((place): Gap[] => {
      const weak = routeAt(weakRoutes, place);
      if (weak === undefined || !reachesReplicas(weak)) return [];
      // A new or renamed host opens a path and port that all earlier hosts restrict.
      const earlier = isNew
        ? onAnyHost.getOrInsertComputed(place, everyAt).filter((one) => portOf(one) === portOf(weak))
        : [routeAt(strictRoutes, place) ?? []].flat();
      const missing = fields.filter((field) =>
        earlier.every((strict) => strict.admits.has(field) && isMissing(field, strict, weak)),
      );
      const [strict] = earlier;
      return strict === undefined || missing.length === 0 ? [] : [{ host, place, strict, weak, missing }];
    });
  });
}

const isAbsent: Comparison = (field, _strict, weak) =>
  field === "backends" ? weak.admits.size === 0 : !weak.admits.has(field);
const admitsMore: Comparison = (field, strict, weak) =>
  weak.admits.get(field)?.isSubsetOf(strict.admits.get(field) ?? new Set()) !== true;

/** The entry of a gap that has the longer path, and so names the gap. */
const narrowerOf = ({ place, strict, weak }: Gap): Entry => (weak.place === place ? weak : strict);

/** Returns the hosts and paths that `after` serves without a kind of restriction that `before` has for them. */
export function openedPlaces(before: DeploymentSpec, after: DeploymentSpec): readonly string[] {
  return gapsOf(before, after, isAbsent).map((gap) => {
    const { site } = narrowerOf(gap);
    return gap.host + (site.kind === "tls" ? gap.place : formatSitePath(site).replace(/^\/$/, ""));
  });
}

/** Refuses to remove a restriction while a version that may rely on it serves, or may yet start or return. */
export function openingProblem(
  before: DeploymentSpec,
  after: DeploymentSpec,
  { isNewVersion, isUpdating }: { readonly isNewVersion: boolean; readonly isUpdating: boolean },
): Problem | undefined {
  const isUnfinished = isUpdating || before.template.missing !== undefined;
  const places = isNewVersion || isUnfinished ? openedPlaces(before, after) : [];
  if (places.length === 0) return undefined;
  const when = isNewVersion
    ? "together with a new version"
    : "until its latest version runs and is fully rolled out";
  return {
    code: "invalid-request",
    message: `${deploymentName(after)} cannot remove a restriction of ${shortList(places, 3)} ${when}`,
    next: "first roll out the new version with the current auth, users and addresses, then remove the restriction in an apply of its own",
  };
}

/** Returns whether `after` refuses a request that `before` may admit. No ingress serves a new deployment yet. */
export function addsRestriction(before: DeploymentSpec | undefined, after: DeploymentSpec): boolean {
  if (before === undefined || !hasRestriction(after)) return false;
  const served = entriesOf(before).filter((one) => portOf(one) !== undefined);
  const restricted = entriesOf(after).filter((one) => one.admits.size > 0 && reachesReplicas(one));
  // A new route counts, because a silent ingress may still have an open one that an earlier change removed.
  const hasNew = restricted.some(({ site, place }) => !routeAt(routesOf(served, site.host), place));
  return hasNew || gapsOf(after, before, admitsMore).length > 0;
}

/** Returns `spec` with hosts that admit no request which `guarded` refuses, or with its hosts if those are too many. */
export function withRestrictionsOf(spec: DeploymentSpec, guarded: DeploymentSpec): DeploymentSpec {
  const gaps = gapsOf(guarded, spec, admitsMore);
  if (gaps.length === 0) return spec;
  const items: Item[] = [...hostItemsOf(spec)];
  for (const gap of gaps) {
    const { host, place, strict, weak, missing } = gap;
    const added = Object.fromEntries<Json>(missing.map((field) => [field, strict.item[field] ?? null]));
    if (weak.site.host === host && weak.place === place) items[weak.index] = { ...weak.item, ...added };
    else {
      const { path = "/", exact = false, stripPath = false } = narrowerOf(gap).item;
      items.push({
        ...weak.item,
        host,
        ...(weak.site.kind === "web" && { path, exact, stripPath }),
        ...added,
      });
    }
  }
  const fits = items.length <= sitesMax && JSON.stringify(items).length <= programsBytesMax;
  return withHosts(spec, fits ? items : hostItemsOf(guarded));
}

/**
 * Returns the hosts with which to compare `spec` when several deployments change from `before` to `after`: the
 * deployment's own, and those of each deployment from which it takes over a host and path.
 */
export function formerHostsOf(
  spec: DeploymentSpec,
  before: readonly DeploymentSpec[],
  after: readonly DeploymentSpec[],
): DeploymentSpec {
  const versionIn = (all: readonly DeploymentSpec[], one: DeploymentSpec) =>
    all.find((other) => deploymentName(other) === deploymentName(one));
  const own = versionIn(before, spec) ?? withHosts(spec, []);
  const placesOf = (one: DeploymentSpec) => new Set(entriesOf(one).map(({ site }) => placeOfSite(site)));
  const claimed = placesOf(spec);
  const inherited = before.flatMap((old) => {
    if (old === own || claimed.size === 0) return [];
    const staying = placesOf(versionIn(after, old) ?? withHosts(old, []));
    const lost = entriesOf(old).filter(({ site }) => !staying.has(placeOfSite(site)));
    return lost.some(({ site }) => claimed.has(placeOfSite(site))) ? lost.map(({ item }) => item) : [];
  });
  return inherited.length === 0 ? own : withHosts(own, [...inherited, ...hostItemsOf(own)]);
}
