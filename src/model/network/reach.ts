/**
 * A deployment's DNS aliases and network access rules. These settings are not part of the template, so
 * changing them replaces no replica.
 */
import type { DeploymentName } from "../ids.ts";
import { omitUndefined } from "../omit-undefined.ts";

/** A deployment, such as `shop/web`, or all of a namespace: `shop/*`. */
export type Caller = string;

export interface Reach {
  /**
   * Sorted list of additional callers that may connect, besides the deployment's own namespace. Defaults to
   * none.
   */
  readonly allow?: readonly Caller[];
  /** If set, even callers in the same namespace must be listed in `allow`. */
  readonly private?: true;
  /**
   * Sorted, lower-case additional host names within the namespace. An alias that several deployments share
   * resolves to all of those deployments.
   */
  readonly aliases?: readonly string[];
}

/** Limits per spec. */
export const callersMax = 64;
export const aliasesMax = 64;

/** Returns only the Reach fields of a larger object. */
export function reachOf({ allow, private: isPrivate, aliases }: Reach): Reach {
  return omitUndefined({ allow, private: isPrivate, aliases });
}

/**
 * Describes the differences, such as `allow shop/web`, or returns an empty list. The text is stored in
 * histories, so it must not change.
 */
export function reachChanges(before: Reach, after: Reach): readonly string[] {
  const lists = (["allow", "aliases"] as const).flatMap((field) => {
    const [old = [], recent = []] = [before[field], after[field]];
    return old.join() === recent.join() ? [] : [`${field} ${recent.join(", ") || "none"}`];
  });
  if (before.private === after.private) return lists;
  return [...lists, after.private === true ? "private" : "no more private"];
}

export function isCaller(callers: readonly Caller[], deployment: DeploymentName): boolean {
  const namespace = deployment.slice(0, deployment.indexOf("/"));
  return callers.some((caller) => caller === deployment || caller === `${namespace}/*`);
}
