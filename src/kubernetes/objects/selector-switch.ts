/** Moves a Service's name and routes between workloads, so that one of them serves at every moment. */
import type { MusterClient } from "../../client/muster-client.ts";
import { order } from "../../manifest/canonical.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { claimsOfSpec, hostItemsOf, withHosts } from "../../model/ingress/claims.ts";
import { placeOfSite } from "../../model/ingress/site.ts";
import { aliasNamesOf } from "../../model/network/reach.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { withExposure, withStricterExposure } from "../../model/network/exposure.ts";
import { asSupported } from "../../client/earlier-release.ts";

/** Time for all nodes to learn of a new backend, before the old one is removed. With partial views, nodes poll. */
const overlapMs = { full: 1_000, partial: 4_000 };

/** Returns a spec's aliases, and the host and path of each of its routes. */
function namesOf(spec: DeploymentSpec): ReadonlySet<string> {
  return new Set([...aliasNamesOf(spec), ...claimsOfSpec(spec).map(({ site }) => placeOfSite(site))]);
}

/**
 * Gives each deployment the aliases and routes that another one is about to lose. Returns the changes, based on
 * the new versions. A refusal is ignored, because the change's own write reports it.
 */
export async function addBeforeRemoving<Change extends DeploymentChange>(
  client: MusterClient,
  changes: readonly Change[],
): Promise<readonly Change[]> {
  const lost = new Set(
    changes.flatMap(({ spec, before }) =>
      before ? [...namesOf(before.spec).difference(namesOf(spec))] : [],
    ),
  );
  const rebased = [...changes];
  for (const [index, change] of changes.entries()) {
    const { spec, before } = change;
    if (before === undefined || lost.size === 0) continue;
    const gained = namesOf(spec).difference(namesOf(before.spec)).intersection(lost);
    if (gained.size === 0) continue;
    const hosts = hostItemsOf(spec).filter((item) =>
      claimsOfSpec(withHosts(spec, [item])).some(({ site }) => gained.has(placeOfSite(site))),
    );
    const combined = {
      ...(hosts.length === 0 ? before.spec : withHosts(before.spec, [...hostItemsOf(before.spec), ...hosts])),
      aliasMaps: [
        ...(before.spec.aliasMaps ?? []),
        ...(spec.aliasMaps ?? []).filter(({ name }) => gained.has(name)),
      ].toSorted((a, b) => order(a.name, b.name)),
    };
    const exposed = withStricterExposure(combined, before.spec, withExposure(spec, before.spec));
    const interim = await asSupported(client, exposed);
    const written = await client.declare(interim, { createOnly: false, basis: before }).catch(ignoreRefusal);
    if (written !== undefined) rebased[index] = { ...change, before: { ...before, spec: interim } };
  }
  if (rebased.some((change, index) => change !== changes[index]))
    await Bun.sleep(overlapMs[(await client.status()).view === undefined ? "full" : "partial"]);
  return rebased;
}

/**
 * Returns the change with an empty list of hosts if the deployment passes its last route to another one. The list
 * admits the ingress, which uses the old backend until HAProxy has reloaded.
 */
export function admittingIngress(
  change: DeploymentChange,
  all: readonly DeploymentChange[],
): DeploymentChange {
  const { spec, before } = change;
  const lost = before === undefined || hostItemsOf(spec).length > 0 ? [] : claimsOfSpec(before.spec);
  const isPassed = lost.some(({ site }) => all.some((other) => namesOf(other.spec).has(placeOfSite(site))));
  return isPassed ? { ...change, spec: withHosts(spec, []) } : change;
}
