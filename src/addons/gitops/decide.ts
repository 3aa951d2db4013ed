/**
 * The logic that decides which of a git commit's deployments the GitOps add-on applies in one reconcile
 * round, and which it skips.
 */
import type { DesiredDeployment } from "../../applying/compare.ts";

export interface Failed {
  readonly name: string;
  readonly version: string;
  readonly cause: string;
}

export interface Decision {
  /** The deployments that differ from the commit and must be applied. */
  readonly differing: readonly DesiredDeployment[];
  /**
   * The names to apply: the differing deployments, the dependencies that their updates wait for, and the new
   * owners of their hosts.
   */
  readonly declared: readonly string[];
  readonly failed: readonly Failed[];
  /** One message for each deployment that has to wait. */
  readonly waiting: readonly string[];
}

/**
 * Returns the deployments to apply.
 * - `remembered` holds the failed rollouts of earlier rounds. The add-on tracks them because the next apply
 *   clears a deployment's own failure status.
 * - `isNew` is true until the commit has been fully applied.
 */
export function decide(
  all: readonly DesiredDeployment[],
  remembered: readonly Failed[],
  isNew: boolean,
): Decision {
  const failed = all.flatMap(({ name, version, has, failure }) => {
    // If the deployment is back at the version that failed, a user has retried that version, so the
    // remembered failure is dropped.
    const runsOtherVersion = has === "other-version" || has === "nothing" || has === "unknown";
    const before = remembered.find((one) => runsOtherVersion && one.name === name && one.version === version);
    const cause = before?.cause ?? failure;
    return cause === undefined ? [] : [{ name, version, cause }];
  });
  const blocked = new Set(failed.map(({ name }) => name));
  const waiting: string[] = [];
  for (const { name } of all.filter((one) => one.has === "unknown" && !blocked.has(one.name))) {
    blocked.add(name);
    waiting.push(`${name} is not applied yet: its leader does not respond`);
  }
  // When a host name moves to another deployment, `apply` keeps the name on the old deployment until the new
  // one runs, but only if both are applied together. So the old deployment must wait while the new one is
  // blocked or down.
  const cannotServe = all.filter(({ name, has, isDown }) => blocked.has(name) || (has === "same" && isDown));
  for (const { name, newHostOwners } of all.filter((one) => !blocked.has(one.name))) {
    const newOwner = cannotServe.find((one) => newHostOwners.includes(one.name));
    if (newOwner === undefined) continue;
    blocked.add(name);
    waiting.push(`${name} keeps its host names until ${newOwner.name} runs`);
  }
  // Block the updates that depend on a blocked deployment, transitively: iterating a Set also visits entries
  // added during the loop. New deployments need no blocking, because they wait for their `after` list before
  // they start.
  for (const other of blocked)
    for (const { name, has, after } of all)
      if (has === "other-version" && after.includes(other) && !blocked.has(name)) {
        blocked.add(name);
        waiting.push(`${name} waits for ${other}`);
      }
  const free = all.filter(({ name }) => !blocked.has(name));
  const differing = free.filter(({ has }) => has !== "same" && (has !== "held" || isNew));
  const declared = new Set(differing.map(({ name }) => name));
  // `apply` runs an awaited job again if one of its dependencies gets other data.
  for (const { name, after, isAwaited } of isNew ? free : [])
    if (isAwaited === true && differing.some((one) => after.includes(one.name))) declared.add(name);
  for (const name of declared) {
    const { after = [], newHostOwners = [] } = free.find((one) => one.name === name) ?? {};
    for (const other of [...after, ...newHostOwners])
      if (free.some((one) => one.name === other)) declared.add(other);
  }
  return { differing, declared: [...declared], failed, waiting };
}
