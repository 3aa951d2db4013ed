/**
 * Decides who owns each ingress host name. A deployment claims a host and path by declaring them. The first
 * claim wins: the claimant's namespace owns the host, and the claiming deployment owns the path. A deployment
 * that only an operator can declare overrides earlier claims. docs/internals/protocols/ingress.md has the
 * reasons.
 */
import type { DeploymentName } from "../ids.ts";
import { httpsPort, type Site } from "./site.ts";
import { ingressKey, hostReleaseMs, type NameStatus } from "./status.ts";

export interface Claim {
  readonly deployment: DeploymentName;
  readonly site: Site;
  /** Set if the deployment has the field `api`. Only an operator can declare such a deployment. */
  readonly hasApi?: true | undefined;
  readonly hasHostAccess?: true | undefined;
}

/** The owner of one host name. This type is persisted, so later releases may only add fields. */
export interface Owner {
  readonly namespace: string;
  /** The owning deployment of each path or port, keyed by `placeOf`. */
  readonly places: Readonly<Record<string, DeploymentName>>;
  readonly unnamedSinceMs?: number | undefined;
  /** The `priorityOf` of the deployments in `places`. Defaults to 0. */
  readonly priority?: number | undefined;
}

/** Owners, keyed by host. */
export type Owners = ReadonlyMap<string, Owner>;

export interface Settling {
  readonly stored: Owners;
  /**
   * The owners that this ingress controller computed last time. Their claims take precedence over newer
   * claims, even if these owners have not been stored yet.
   */
  readonly before: Owners;
  readonly claims: readonly Claim[];
  /**
   * Deployments whose current claims are unknown. Such a deployment keeps the hosts and paths that it owns.
   */
  readonly unheard: ReadonlySet<DeploymentName>;
  readonly nowMs: number;
  /** Returns for how long a host has been reserved. The default compares `unnamedSinceMs` with `nowMs`. */
  readonly reservedForMs?: (host: string) => number;
}

export const namespaceOf = (deployment: DeploymentName): string => deployment.split("/")[0] ?? "";
export const wildcardOver = (host: string): string => host.replace(/^[^.]+\./, "*.");

/** Returns the site's key within its host: `/api/` or `:993`. */
export function placeOf(site: Site): string {
  return site.kind === "tls" ? `:${site.listen}` : site.prefix;
}

/**
 * Returns a claim's priority. Only the claims with the highest priority on a host may share that host.
 * Operators' deployments rank higher, and so never share a host with ordinary ones, because requests to that
 * host may carry an operator's token.
 */
function priorityOf({ deployment, hasApi }: Pick<Claim, "deployment" | "hasApi">): number {
  if (hasApi === true) return 2;
  return namespaceOf(deployment) === ingressKey.namespace ? 1 : 0;
}

function ownerOf(namespace: string, places: Owner["places"], priority: number): Owner {
  return priority === 0 ? { namespace, places } : { namespace, places, priority };
}

export function settle({
  stored,
  before,
  claims,
  unheard: unknownDeployments,
  nowMs,
  reservedForMs,
}: Settling): Owners {
  const named = new Map(
    claims.map((claim) => [
      `${claim.deployment} ${claim.site.host}${placeOf(claim.site)}`,
      priorityOf(claim),
    ]),
  );
  const namedHosts = new Set(claims.map(({ deployment, site }) => `${namespaceOf(deployment)} ${site.host}`));
  const owners = new Map<string, Owner>();
  for (const [host, { namespace, places, unnamedSinceMs = nowMs, priority = 0 }] of stored) {
    const priorityAt = ([place, deployment]: readonly [string, DeploymentName]): number =>
      unknownDeployments.has(deployment)
        ? Math.max(priority, priorityOf({ deployment }))
        : (named.get(`${deployment} ${host}${place}`) ?? -1);
    const highest = Math.max(0, ...Object.entries(places).map(priorityAt));
    const kept = Object.entries(places).filter(
      (entry) => unknownDeployments.has(entry[1]) || priorityAt(entry) === highest,
    );
    if (kept.length > 0 || namedHosts.has(`${namespace} ${host}`))
      owners.set(host, ownerOf(namespace, Object.fromEntries(kept), highest));
    else if ((reservedForMs?.(host) ?? nowMs - unnamedSinceMs) < hostReleaseMs)
      owners.set(host, { namespace, places: {}, unnamedSinceMs });
  }
  // Among simultaneous claims, an exact name comes first, so that a wildcard does not block it.
  const ranked = claims.map((claim) => ({
    claim,
    rank: `${has(before, claim) ? 0 : 1}${claim.site.host.startsWith("*") ? 1 : 0}${claim.deployment}`,
  }));
  for (const { claim } of ranked.toSorted((a, b) => (a.rank < b.rank ? -1 : Number(a.rank > b.rank)))) {
    if (rivalOf(owners, claim) !== undefined) continue;
    const { deployment, site } = claim;
    const [owner, priority] = [owners.get(site.host), priorityOf(claim)];
    const others = (owner?.priority ?? 0) === priority ? owner?.places : {};
    const places = { ...others, [placeOf(site)]: deployment };
    owners.set(site.host, ownerOf(namespaceOf(deployment), places, priority));
  }
  return owners;
}

export function has(owners: Owners, { deployment, site }: Claim): boolean {
  return owners.get(site.host)?.places[placeOf(site)] === deployment;
}

/** Returns the namespace or the deployment that blocks the claim. */
export function rivalOf(owners: Owners, claim: Claim): string | undefined {
  const { deployment, site } = claim;
  const owner = owners.get(site.host);
  const holder = owner ?? owners.get(wildcardOver(site.host));
  if (holder === undefined || priorityOf(claim) > (holder.priority ?? 0)) return undefined;
  if (holder.namespace !== namespaceOf(deployment)) return holder.namespace;
  if (priorityOf(claim) < (holder.priority ?? 0)) return Object.values(holder.places)[0];
  const [own, passed] = [placeOf(site), `:${httpsPort}`];
  // A host's TLS is either passed through or terminated, never both.
  const clashes = (place: string): boolean =>
    place === own || (own === passed ? place.startsWith("/") : own.startsWith("/") && place === passed);
  return Object.entries(owner?.places ?? {}).find(([place, by]) => by !== deployment && clashes(place))?.[1];
}

export type Blocked = Pick<NameStatus, "takenBy" | "reserved" | "isExclusive">;

/**
 * Returns why the ingress routes no requests for the claim. Returns an empty object if nothing blocks the
 * claim.
 */
export function blockOf(owners: Owners, claim: Claim): Blocked {
  const takenBy = rivalOf(owners, claim);
  if (takenBy === undefined) return {};
  const host = owners.has(claim.site.host) ? claim.site.host : wildcardOver(claim.site.host);
  const { unnamedSinceMs, priority = 0 } = owners.get(host) ?? {};
  if (unnamedSinceMs !== undefined) return { takenBy, reserved: host };
  return priorityOf(claim) < priority ? { takenBy, isExclusive: true } : { takenBy };
}
