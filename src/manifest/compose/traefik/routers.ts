/**
 * Converts all Traefik routers of a project to `hosts` items.
 *
 * The conversion could bypass authentication in two ways. First, the ingress picks the longest matching path,
 * while Traefik picks the router with the highest priority. Second, the requests of a skipped router fall
 * through to a broader router. Routers that would expose protected requests in either way are skipped too.
 */
import { somePort, formatSiteError, readSites, sitesMax } from "../../../model/ingress/site.ts";
import { refused } from "../../../model/outcome.ts";
import { programsBytesMax } from "../../../model/deployment/programs.ts";
import type { Report } from "../files/report.ts";
import type { MapTree, Tree } from "../files/tree.ts";
import type { DraftValue } from "../services/draft.ts";
import { traefikOf } from "./entry-points.ts";
import { traefikLabelsOf } from "./labels.ts";
import type { Fields } from "./middlewares.ts";
import { routerOf, type Router } from "./router.ts";
import { common, covers, type Match } from "./rule.ts";
import type { KnownNames } from "./verifiers.ts";

export interface LabelledService {
  readonly tree: MapTree;
  readonly ports: readonly string[];
  /**
   * True if the service sets its own hosts. Its routers are then ignored, but its middlewares remain
   * available.
   */
  readonly hasHosts: boolean;
}

/**
 * Maximum number of routers per service: one HTTP and one HTTPS router for each host. The limit exists
 * because routers are compared pairwise.
 */
const routersMax = 2 * sitesMax;

export interface ConvertedLabels {
  /** The `hosts` items of each service. */
  readonly hosts: ReadonlyMap<string, readonly DraftValue[]>;
  /** The services that lose a router, each with the note that says why. */
  readonly leftOut: ReadonlyMap<string, { readonly from: Tree; readonly message: string }>;
  /** False if the entrypoints may have middlewares that `hosts` lacks. */
  readonly knowsEntryPoints: boolean;
}

/**
 * Converts the routers of all services. Problems are warnings, never errors, because labels are free
 * text and the file is valid without an ingress. `disabled` are the services of other profiles.
 */
export function hostsOfLabels(
  services: ReadonlyMap<string, LabelledService>,
  disabled: readonly Tree[],
  names: KnownNames,
  report: Report,
): ConvertedLabels {
  const leftOut = new Map<string, { readonly from: Tree; readonly message: string }>();
  const leaveOut = (service: string, from: Tree, message: string): void => {
    report.note(from.at, message);
    if (!leftOut.has(service)) leftOut.set(service, { from, message });
  };
  const traefik = traefikOf(
    [...services.values()].map(({ tree }) => tree),
    disabled,
  );
  const enabled = [...services]
    .map(([service, one]) => ({ service, ...one, labels: traefikLabelsOf(one.tree, report) }))
    .filter(({ labels }) => labels.isEnabled ?? !traefik.needsEnabling);
  const middlewares = Map.groupBy(
    enabled.flatMap(({ labels }) => labels.middlewares),
    ({ layer, name }) => `${layer} ${name}`,
  );
  const verifiers = { ...names, labels: new Map(enabled.map(({ service, labels }) => [service, labels])) };
  const read = enabled.flatMap(({ service, labels, ports, hasHosts }) => {
    if (hasHosts) return [];
    const surplus = labels.routers[routersMax];
    if (surplus !== undefined) {
      leaveOut(
        service,
        surplus.from,
        `all routers of ${service} are left out: it has more than ${routersMax}`,
      );
      return [];
    }
    const [stray] = labels.strays;
    if (stray !== undefined && labels.routers.length === 0)
      leaveOut(
        service,
        stray.from,
        `only Traefik 2 and 3 routers are converted to hosts: use x-hosts to give ${service} a host name`,
      );
    return labels.routers.flatMap(
      (part) => routerOf(part, { service, labels, ports, middlewares, traefik, verifiers }) ?? [],
    );
  });
  const overlapping = overlapIndex(read);
  const foreign = Map.groupBy(
    read.filter(({ service, backend }) => service !== backend),
    ({ backend }) => backend,
  );
  const hosts = new Map<string, readonly DraftValue[]>();
  for (const [service, all] of Map.groupBy(read, (router) => router.service)) {
    const own = withoutExposing(
      all.map((router) => skipped(router, overlapReason(router, overlapping(router)))),
      foreign.get(service) ?? [],
    );
    const items = joined(own);
    const json = JSON.stringify(items.map(({ value }) => value));
    const [fault] = readSites(JSON.parse(json), somePort).faults;
    // The hosts are stored in the spec's `programs` field, whose size is limited. Leave 64 bytes for the key,
    // which is the ingress's name.
    const why =
      items.length > sitesMax
        ? `the hosts times paths of its service's routers are ${items.length}, and the limit is ${sitesMax}`
        : json.length > programsBytesMax - 64
          ? "its hosts are too large together"
          : fault && formatSiteError({ ...fault, at: [] });
    if (why === undefined) hosts.set(service, items);
    for (const { part, items: result, differences, isGuarded } of own.map((router) => skipped(router, why)))
      if (result.ok) reportDifferences(service, differences, report);
      else
        leaveOut(
          service,
          result.error.from,
          `the router ${part.name} of ${service} is left out: ${result.error.why}. Use x-hosts instead of labels${isGuarded ? ", and keep any access check with auth, users or addresses" : ""}`,
        );
  }
  return { hosts, leftOut, knowsEntryPoints: traefik.isKnown };
}

/**
 * Returns a function that lists, in their original order, the routers whose hosts may overlap with those of a
 * given router.
 */
function overlapIndex(all: readonly Router[]): (router: Router) => readonly Router[] {
  const isWide = ({ matches }: Router): boolean => matches.some(({ host }) => host?.startsWith("*") ?? true);
  const places = new Map(all.map((router, index) => [router, index]));
  const wide = all.filter(isWide);
  const byHost = Map.groupBy(
    all.flatMap((router) => router.matches.map(({ host }) => ({ host, router }))),
    ({ host }) => host,
  );
  return (router) => {
    if (isWide(router)) return all;
    const named = router.matches.flatMap(({ host }) => byHost.get(host) ?? []).map((one) => one.router);
    return [...new Set([...named, ...wide])].toSorted((a, b) => (places.get(a) ?? 0) - (places.get(b) ?? 0));
  };
}

function reportDifferences(service: string, differences: Router["differences"], report: Report): void {
  for (const { from, message, isRemark } of differences)
    if (isRemark === true) report.about([service], () => report.remark(from.at, message, /^hosts/));
    else report.note(from.at, message);
}

function skipped(router: Router, why: string | undefined): Router {
  return why === undefined || !router.items.ok
    ? router
    : { ...router, items: refused({ from: router.part.from, why }) };
}

function anyMatchPair(a: Router, b: Router, how: (ofA: Match, ofB: Match) => boolean): boolean {
  return (
    a !== b &&
    a.part.layer === b.part.layer &&
    a.matches.some((one) => b.matches.some((other) => how(one, other)))
  );
}

/**
 * Returns a key that identifies a `hosts` item. The key ignores `redirect`, so that an HTTP router and an
 * HTTPS router with the same settings merge into one item.
 */
function keyOf({ redirect: _redirect, ...item }: Fields): string {
  return JSON.stringify(item);
}

const placeOf = ({ host, path, listen }: Fields): string => JSON.stringify([host, path, listen]);
const itemsOf = ({ items }: Router): readonly Fields[] => (items.ok ? items.value : []);

/**
 * Returns false if `router` serves only HTTPS and `other` only plain HTTP. Traefik then applied no check of
 * `other` to the requests of `router`.
 */
function sharesScheme(router: Router, other: Router): boolean {
  if (router.isPlainOnly || itemsOf(router).some((item) => item["redirect"] !== undefined)) return true;
  const ruleOf = ({ part }: Router): string | undefined => part.labels.get("rule")?.value;
  // An entrypoint can add TLS to a router without `tls`, but that router would then tie with its copy.
  const isCopyWithoutTls =
    router.hasTls &&
    !other.hasTls &&
    !other.part.labels.has("entrypoints") &&
    router.priority === other.priority &&
    ruleOf(router) === ruleOf(other);
  return !other.isPlainOnly && !isCopyWithoutTls;
}

/**
 * Returns the reason to skip `router` if Traefik would choose another router for a request that the ingress
 * would send to this one.
 */
function overlapReason(router: Router, all: readonly Router[]): string | undefined {
  for (const other of all) {
    if (!anyMatchPair(router, other, (own, theirs) => common(own, theirs) !== undefined)) continue;
    const differs = (item: Fields): boolean =>
      itemsOf(other).some(
        (one) =>
          placeOf(one) === placeOf(item) && (keyOf(one) !== keyOf(item) || other.service !== router.service),
      );
    if (itemsOf(router).some(differs) && !prevails(router, other))
      return `the router ${other.part.name} has different settings for the same host and path`;
    const isBelow = (own: Match, wide: Match): boolean =>
      wide.host !== undefined &&
      common(own, wide) !== undefined &&
      !covers(own, wide) &&
      (covers(wide, own) || !own.host?.startsWith("*"));
    const mayMatter = other.isGuarded && sharesScheme(router, other);
    if (mayMatter && other.priority >= router.priority && anyMatchPair(router, other, isBelow))
      return `Traefik prefers the router ${other.part.name}, which protects the same requests`;
  }
  return undefined;
}

/**
 * Returns whether `router` is kept when it and `other` claim the same host and path with different settings.
 * An HTTPS router wins over an HTTP-only one. Otherwise neither wins if one of them restricts access.
 */
function prevails(router: Router, other: Router): boolean {
  if (router.isPlainOnly !== other.isPlainOnly) return other.isPlainOnly;
  if (router.isGuarded || other.isGuarded) return false;
  if (router.hasTls !== other.hasTls) return router.hasTls;
  if (router.priority !== other.priority) return router.priority > other.priority;
  return router.service === other.service && router.part.name < other.part.name;
}

/**
 * Skips each router that would receive the requests of a skipped router with access restrictions, within one
 * service. `foreign` are the routers of other services that lead to this one. Repeats until nothing changes,
 * because a newly skipped router may have restrictions too.
 */
function withoutExposing(routers: readonly Router[], foreign: readonly Router[]): readonly Router[] {
  const closed = [...routers, ...foreign].filter(({ items, isGuarded }) => !items.ok && isGuarded);
  const elsewhere = routers.flatMap((one) =>
    one.guardedElsewhere ? { ...one, matches: one.guardedElsewhere } : [],
  );
  const next = routers.map((router) => {
    // A router that names no entrypoint also listens on the unknown ones, which may be the public ones.
    const rivals = router.part.labels.has("entrypoints") ? closed : [...closed, ...elsewhere];
    const exposed = rivals.find((other) => {
      const wins = (own: Match, lost: Match): boolean =>
        lost.host !== undefined &&
        covers(lost, own) &&
        !covers(own, lost) &&
        router.priority > other.priority;
      return (
        sharesScheme(router, other) &&
        anyMatchPair(router, other, (own, lost) => common(own, lost) !== undefined && !wins(own, lost))
      );
    });
    return skipped(
      router,
      exposed && `it would expose requests protected by the router ${exposed.part.name}, which is left out`,
    );
  });
  return next.every((router, index) => router === routers[index]) ? routers : withoutExposing(next, foreign);
}

function joined(routers: readonly Router[]): readonly DraftValue[] {
  const items = new Map<string, DraftValue>();
  for (const router of routers)
    for (const item of itemsOf(router)) {
      if (items.has(keyOf(item)) && item["redirect"] === undefined) continue;
      const value = Object.fromEntries(Object.entries(item).filter(([, member]) => member !== undefined));
      items.set(keyOf(item), { value, from: router.part.from });
    }
  return [...items.values()];
}
