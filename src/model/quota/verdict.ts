/**
 * Checks whether a quota allows a change. Only growth is checked, so a change that lowers or keeps the usage
 * always passes.
 */
import {
  limitedResources,
  quotaResources,
  sumOf,
  type Amounts,
  type DeploymentUse,
  type LimitedResource,
  type Quota,
  type QuotaResource,
  noUse,
} from "./quota.ts";

export type Breach =
  /** The change adds replicas without a limit on a resource that the quota bounds. */
  | { readonly kind: "unlimited"; readonly resource: LimitedResource; readonly names: readonly string[] }
  /** The change adds CSI volumes whose size the driver would choose. */
  | { readonly kind: "unsized"; readonly resource: "storageBytes"; readonly names: readonly string[] }
  | {
      readonly kind: "exceeded";
      readonly resource: QuotaResource;
      readonly limit: number;
      readonly more: number;
      /** The changed deployments that grow. */
      readonly names: readonly string[];
      /** The namespace's usage before the change. */
      readonly held: readonly DeploymentUse[];
    };

/** Returns a namespace's deployments after a change. A deletion appears in `wanted` with zero usage. */
function changed(held: readonly DeploymentUse[], wanted: readonly DeploymentUse[]): readonly DeploymentUse[] {
  const names = new Set(wanted.map(({ name }) => name));
  return [...held.filter(({ name }) => !names.has(name)), ...wanted];
}

/** Returns one deployment's growth in each resource that the quota bounds. */
function growthOf(quota: Quota, before: DeploymentUse | undefined, after: DeploymentUse): readonly number[] {
  const bounded = quotaResources.filter((resource) => quota[resource] !== undefined);
  return bounded.map((resource) => (after[resource] ?? 0) - (before?.[resource] ?? 0));
}

/**
 * Returns whether the deployment grows in a resource that the quota limits. If not, the change passes
 * regardless of the namespace's other usage.
 */
export function grows(quota: Quota, before: DeploymentUse | undefined, after: DeploymentUse): boolean {
  return growthOf(quota, before, after).some((more) => more > 0);
}

function unlimitedReplicas(use: DeploymentUse | undefined, resource: LimitedResource): number {
  return use?.unlimited?.includes(resource) === true ? use.replicas : 0;
}

/**
 * Returns the quota violations that would result if `wanted` replaced the entries of `held` with the same
 * names. The list is empty if the quota allows the change.
 */
export function breachesOf(
  quota: Quota,
  held: readonly DeploymentUse[],
  wanted: readonly DeploymentUse[],
): readonly Breach[] {
  const byName = new Map(held.map((use) => [use.name, use]));
  const growing = (amountOf: (use: DeploymentUse | undefined) => number): readonly string[] =>
    wanted.filter((use) => amountOf(use) > amountOf(byName.get(use.name))).map(({ name }) => name);
  const unlimited = limitedResources.flatMap((resource): Breach[] => {
    const names = growing((use) => unlimitedReplicas(use, resource));
    return quota[resource] === undefined || names.length === 0
      ? []
      : [{ kind: "unlimited", resource, names }];
  });
  const [before, after] = [sumOf(held), sumOf(changed(held, wanted))];
  const exceeded = quotaResources.flatMap((resource): Breach[] => {
    const [limit, total = 0] = [quota[resource], after[resource]];
    const more = total - (before[resource] ?? 0);
    if (limit === undefined || more <= 0 || total <= limit) return [];
    return [{ kind: "exceeded", resource, limit, more, names: growing((use) => use?.[resource] ?? 0), held }];
  });
  const names = growing((use) => use?.unsizedVolumes ?? 0);
  const unsized: Breach[] = names.length === 0 ? [] : [{ kind: "unsized", resource: "storageBytes", names }];
  return [...unlimited, ...unsized, ...exceeded];
}

/**
 * An order in which each of several changes passes the quota check on its own. Deployments in neither list
 * are applied in their given order, after `first` and before the deletions.
 */
export interface QuotaOrder {
  /** Deployments that free quota for the remaining changes. */
  readonly first: readonly string[];
  /** Deployments that need the quota that the deletions free. */
  readonly afterDeletions: readonly string[];
  /** The pattern whose quota the namespace shares. */
  readonly sharedQuota?: string;
}

export const anyOrder: QuotaOrder = { first: [], afterDeletions: [] };

/**
 * Returns an order in which `wanted` can be applied, with the deletions as late as possible. Returns the
 * quota violations if no such order exists. `leftBy` returns the usage that remains after a deletion.
 */
export function orderOf(
  quota: Quota,
  held: readonly DeploymentUse[],
  { wanted, deleted }: { readonly wanted: readonly DeploymentUse[]; readonly deleted: readonly string[] },
  leftBy: (name: string) => DeploymentUse = noUse,
): QuotaOrder | { readonly breaches: readonly Breach[] } {
  const gone = deleted.map(leftBy);
  const ofAll = breachesOf(quota, held, [...wanted, ...gone]);
  if (ofAll.length > 0) return { breaches: ofAll };
  const byName = new Map(held.map((use) => [use.name, use]));
  const isGrowing = (use: DeploymentUse): boolean => grows(quota, byName.get(use.name), use);
  const first = wanted
    .filter((use) => growthOf(quota, byName.get(use.name), use).some((more) => more < 0))
    .toSorted((a, b) => Number(isGrowing(a)) - Number(isGrowing(b)));
  const now = new Tally(held);
  const last = new Set<DeploymentUse>();
  for (const use of new Set([...first, ...wanted])) {
    if (isGrowing(use) && !now.allows(quota, use)) last.add(use);
    else now.put(use);
  }
  for (const use of gone) now.put(use);
  for (const use of last) {
    if (!now.allows(quota, use)) return { breaches: breachesOf(quota, now.all(), [use]) };
    now.put(use);
  }
  return {
    first: first.filter((use) => !last.has(use)).map(({ name }) => name),
    afterDeletions: Array.from(last, ({ name }) => name),
  };
}

/**
 * Tracks a namespace's usage as deployments change one by one. A running sum avoids recounting, because a
 * request may name thousands of deployments.
 */
class Tally {
  readonly #byName: Map<string, DeploymentUse>;
  #sum: Amounts;

  constructor(held: readonly DeploymentUse[]) {
    this.#byName = new Map(held.map((use) => [use.name, use]));
    this.#sum = sumOf(held);
  }

  all(): readonly DeploymentUse[] {
    return [...this.#byName.values()];
  }

  allows(quota: Quota, use: DeploymentUse): boolean {
    const own = this.#byName.get(use.name);
    const others = { name: "", ...this.#without(use.name) };
    return breachesOf(quota, own === undefined ? [others] : [others, own], [use]).length === 0;
  }

  put(use: DeploymentUse): void {
    this.#sum = sumOf([this.#without(use.name), use]);
    this.#byName.set(use.name, use);
  }

  #without(name: string): Amounts {
    const of = (resource: QuotaResource): number =>
      (this.#sum[resource] ?? 0) - (this.#byName.get(name)?.[resource] ?? 0);
    return {
      cpuMillis: of("cpuMillis"),
      memoryBytes: of("memoryBytes"),
      replicas: of("replicas"),
      storageBytes: of("storageBytes"),
    };
  }
}
