/** Sites that several deployments serve together, and the share of each replica. */
import { has, namespaceOf, type Claim, type Owners } from "./owners.ts";
import { placeOfSite, type Site } from "./site.ts";
import { authOf, verifierUseOf } from "./verifiers.ts";

/** HAProxy's highest server weight. */
const serverWeightMax = 256;

function backendsOf(site: Site): readonly (readonly [name: string, weight: number])[] {
  return Object.entries(("backends" in site && site.backends) || {});
}

/** Maps each claim that owns its host and path to the claims that serve them, starting with itself. */
export function servingClaims(
  owners: Owners,
  claims: readonly Claim[],
): ReadonlyMap<Claim, readonly Claim[]> {
  const shared = Map.groupBy(
    claims.filter(({ site }) => backendsOf(site).length > 0),
    ({ site }) => placeOfSite(site),
  );
  return new Map(
    claims
      .filter((claim) => has(owners, claim))
      .map((owner) => {
        const others = shared.get(placeOfSite(owner.site)) ?? [];
        return [
          owner,
          [owner, ...(others.includes(owner) ? others.filter((one) => mayJoin(one, owner)) : [])],
        ];
      }),
  );
}

/**
 * An editor can change a deployment without host access, which therefore gets no request of one with it. Only the
 * owner's options apply, so the owner must have each of the deployment's restrictions.
 */
function mayJoin(claim: Claim, owner: Claim): boolean {
  return (
    claim !== owner &&
    new Set(restrictionsOf(claim)).isSubsetOf(new Set(restrictionsOf(owner))) &&
    namespaceOf(claim.deployment) === namespaceOf(owner.deployment) &&
    claim.hasApi === owner.hasApi &&
    (claim.hasHostAccess === true || owner.hasHostAccess !== true)
  );
}

/** Returns a text for each of `auth`, `users` and `addresses` that the site has. */
export function restrictionsOf(claim: Claim): readonly string[] {
  const { site } = claim;
  const auth = authOf(site) && [{ ...authOf(site), service: verifierUseOf(claim)?.verifier }];
  const all = [auth ?? [], "users" in site ? site.users : [], "addresses" in site ? site.addresses : []];
  return all.filter(({ length }) => length > 0).map((one) => JSON.stringify(one));
}

/**
 * Returns the weight of one replica of each member, or undefined if all replicas count alike. A backend's
 * weight is divided among its ready replicas, so a backend without any leaves its share to the others.
 */
export function replicaWeights(
  members: readonly { readonly site: Site; readonly replicas: number }[],
): readonly number[] | undefined {
  const sizes = new Map<string, number>();
  for (const { site, replicas } of members)
    for (const [name] of backendsOf(site)) sizes.set(name, (sizes.get(name) ?? 0) + replicas);
  if (sizes.size < 2 && members.every(({ site }) => backendsOf(site)[0]?.[1] !== 0)) return undefined;
  const shares = members.map(({ site, replicas }) =>
    replicas === 0
      ? 0
      : backendsOf(site).reduce((sum, [name, weight]) => sum + weight / (sizes.get(name) ?? 1), 0),
  );
  const largest = Math.max(...shares);
  return shares.map((share) => share && Math.max(1, Math.round((share / largest) * serverWeightMax)));
}
