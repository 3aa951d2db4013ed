/**
 * Limits how much an editor may grow a deployment whose priority is above `normal`. Each replica or CPU core
 * that such a deployment gains can evict other teams' replicas.
 */
import { rankOf } from "../scheduling/constraints.ts";
import type { Problem } from "../problems/problem.ts";
import { isBounding, type Quota } from "../quota/quota.ts";
import type { Resources } from "../deployment/spec.ts";
import type { Place } from "../scheduling/place.ts";

export interface Size {
  /** The most replicas at once. */
  readonly replicas: number;
  /** The limits of one replica. */
  readonly limits: Resources;
  /** The reservation of one replica. */
  readonly reserved: Resources;
}

export interface Growth {
  readonly namespace: string;
  readonly name: string;
  readonly place: Place | undefined;
  readonly before: Size;
  readonly after: Size;
}

export function hasRaisedPriority(place: Place | undefined): boolean {
  return rankOf(place) > rankOf(undefined);
}

/**
 * Returns why an editor may not make this change. Returns undefined if the deployment does not grow, or if
 * the quota bounds the growth.
 */
export function growthProblem(growth: Growth, quota: Quota = {}): Problem | undefined {
  const { namespace, name, place, before, after } = growth;
  if (!hasRaisedPriority(place)) return undefined;
  if ((after.reserved.diskBytes ?? 0) > (before.reserved.diskBytes ?? 0))
    return {
      code: "forbidden",
      message: `${namespace}/${name} has the priority ${place?.priority}, so a larger disk reservation could evict other deployments; this requires an operator`,
      next: "ask an operator to make the change",
    };
  const grows = (resource: "cpuMillis" | "memoryBytes"): boolean =>
    quota[resource] === undefined &&
    (after.limits[resource] > before.limits[resource] ||
      after.reserved[resource] > before.reserved[resource]);
  const unbounded = [
    { isGrown: grows("memoryBytes"), gain: "more memory", limit: "memory" },
    { isGrown: grows("cpuMillis"), gain: "more CPU", limit: "CPU" },
    {
      isGrown: after.replicas > before.replicas && !isBounding(quota),
      gain: "more replicas",
      limit: "replicas",
    },
  ].filter(({ isGrown }) => isGrown);
  if (unbounded.length === 0) return undefined;
  return {
    code: "forbidden",
    message: `${namespace}/${name} has the priority ${place?.priority}, so ${unbounded.map(({ gain }) => gain).join(" and ")} could evict other deployments; this requires an operator or a quota`,
    next: `ask an operator to make the change, or to give the namespace ${namespace} a quota of ${unbounded.map(({ limit }) => limit).join(" and ")}`,
  };
}
