/** The responses to `/targets`. Prometheus drops the targets that a response omits, so a partial list is an error. */
import type { TargetsQuery } from "../../api/fleet.ts";
import { requireComplete } from "../../model/fleet/listing.ts";
import { rangeOfShard } from "../../model/fleet/ring.ts";
import type { TargetGroup } from "../../model/usage/scrape-target.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import { locateAll } from "../fleet/listings.ts";
import { ScrapedDeployments, type ScrapedDeploymentsPorts } from "./scraped-deployments.ts";
import { machineTargets, replicaTargets, type Self } from "./targets.ts";

const cachesMax = 256;

export function targetLister(
  ports: ScrapedDeploymentsPorts & { readonly discovery: Discovery },
  self: Self,
): (query?: TargetsQuery) => Promise<readonly TargetGroup[]> {
  const caches = new Map<string | undefined, ScrapedDeployments>();
  const scraped = (namespace: string | undefined): ReturnType<ScrapedDeployments["all"]> => {
    const cache = caches.get(namespace) ?? new ScrapedDeployments(ports, namespace);
    caches.delete(namespace);
    if (caches.set(namespace, cache).size > cachesMax) caches.delete(caches.keys().next().value);
    return cache.all();
  };
  return async ({ shard, namespace } = {}) => {
    const deployments = shard === undefined ? await scraped(namespace) : [];
    const holders = deployments.flatMap(({ replicas }) => replicas.map(({ node }) => node));
    const { rows, ...result } = await (namespace === undefined
      ? ports.discovery.list({ range: shard && rangeOfShard(shard.index, shard.count) })
      : locateAll(ports.discovery, holders));
    requireComplete(
      result,
      "request the machines in parts, as in ?shard=3/128, and the replicas with ?namespace=",
    );
    const byId = new Map(rows.map((member) => [member.id, member]));
    const replicas = deployments.flatMap((one) => replicaTargets(one, byId, self.fleetPrefix));
    return namespace === undefined ? [...machineTargets(rows, self), ...replicas] : replicas;
  };
}
