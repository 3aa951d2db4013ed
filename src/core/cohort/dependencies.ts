/**
 * Start order: the dependencies that a new deployment waits for before its first replica (invariant H21 in
 * docs/internals/protocols/cohort.md). The state holds the unmet conditions. A condition is removed once it
 * has been met and is never checked again.
 */
import { joinCauses } from "../../model/causes/cause.ts";
import type { DeploymentName } from "../../model/ids.ts";
import {
  areSameDependencies,
  blockedReasonOf,
  isReached,
  formatReached,
  formatWaiting,
  type Dependencies,
  type DependencyStatus,
} from "../../model/deployment/start-order.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { Instant } from "../machine.ts";
import { note, type Draft } from "./log/draft.ts";
import type { CohortState } from "./state.ts";
import { earlier, type LeaderStep } from "./leader/leader-step.ts";
import {
  isSameAwaited,
  standingSince,
  type AwaitedVersions,
  type ReportedVersion,
} from "../../model/deployment/update-order.ts";
import type { CohortInput } from "./messages.ts";

/**
 * Returns whether the deployment still waits for a condition in `after`, and so has never scheduled a
 * replica.
 */
export function isWaiting({ awaits }: Pick<CohortState, "awaits">): boolean {
  return Object.keys(awaits).length > 0;
}

/**
 * Returns the `unplaced` field of a waiting deployment: one reason for each awaited dependency, and a key
 * that changes whenever a dependency's problem changes.
 */
export function waitingFor(
  awaits: Dependencies,
  statuses: ReadonlyMap<DeploymentName, DependencyStatus> = new Map(),
): CohortState["unplaced"] {
  const entries = Object.entries(awaits);
  if (entries.length === 0) return { key: "", reasons: [] };
  const ordered = entries.map(([name]) => statuses.get(name));
  const known = ordered.map((status) => (blockedReasonOf(status) === undefined ? "" : status));
  return {
    key: `after:${known.join()}`,
    reasons: entries.map(([name, condition], at) => formatWaiting(name, condition, ordered[at])),
  };
}

/** Returns whether a dependency has ended without meeting its condition, so that a user must intervene. */
export function hasFailedDependency(state: Pick<CohortState, "awaits" | "unplaced">): boolean {
  return isWaiting(state) && /\b(?:ended|failed|taken-back)\b/.test(state.unplaced.key);
}

/**
 * Updates the dependencies of a waiting deployment from a new spec, skipping conditions that were already
 * met. A deployment that has started is not affected.
 */
export function applyDependencies(draft: Draft, { after = {} }: DeploymentSpec): void {
  const { spec, awaits } = draft;
  if (!isWaiting(draft) || areSameDependencies(after, spec.after)) return;
  const isSeen = (name: DeploymentName, condition: string): boolean =>
    spec.after?.[name] === condition && awaits[name] === undefined;
  waitFor(draft, Object.fromEntries(Object.entries(after).filter((one) => !isSeen(...one))));
}

/** Returns the versions of the dependencies that `after` names. */
export function versionsOfDependencies(
  versions: AwaitedVersions = {},
  after: Dependencies = {},
): AwaitedVersions {
  return Object.fromEntries(Object.entries(versions).filter(([name]) => Object.hasOwn(after, name)));
}

/**
 * Makes a deployment that has not started wait for the given versions of its dependencies, even if earlier
 * versions met the conditions.
 */
export function waitForVersions(draft: Draft, versions: AwaitedVersions): void {
  if (Object.keys({ ...versions, ...draft.awaitedVersions }).length === 0) return;
  const after = Object.entries(draft.spec.after ?? {});
  draft.awaitedVersions = versions;
  waitFor(
    draft,
    Object.fromEntries(after.filter(([name]) => (draft.awaits[name] ?? versions[name]) !== undefined)),
  );
}

export function applyReached(draft: Draft, seen: Dependencies, versions: AwaitedVersions = {}): void {
  const awaited = Object.entries(draft.awaits);
  const reached = awaited.filter(
    ([name, condition]) =>
      seen[name] === condition && isSameAwaited(versions[name], draft.awaitedVersions[name]),
  );
  if (reached.length === 0) return;
  waitFor(draft, Object.fromEntries(awaited.filter((one) => !reached.includes(one))));
  const causes = [...reached.map((one) => formatReached(...one)), ...draft.unplaced.reasons];
  note(draft, { kind: isWaiting(draft) ? "unplaceable" : "placeable", cause: joinCauses(causes) });
}

function waitFor(draft: Draft, awaits: Dependencies): void {
  draft.awaits = awaits;
  draft.awaitedVersions = versionsOfDependencies(draft.awaitedVersions, awaits);
  draft.unplaced = waitingFor(awaits);
}

/**
 * Delay before a dependency is reported as missing, because a deployment that was just created may not be
 * found yet.
 */
export const missingMs = 1_000;

/** Tracks the status of a deployment's dependencies on the leader, for one term. */
export class DependencyTracker {
  readonly #statuses = new Map<DeploymentName, DependencyStatus>();
  readonly #missingSince = new Map<DeploymentName, Instant>();
  /**
   * The dependencies' versions according to their endpoint lists. `HeldUpdateController` reads this map too.
   */
  readonly versions = new Map<DeploymentName, ReportedVersion | "missing">();

  reported(
    { deployment, status, reported }: Extract<CohortInput, { readonly kind: "other" }>,
    now: Instant,
  ): void {
    if (status === "missing") this.versions.set(deployment, status);
    else if (reported !== undefined) this.versions.set(deployment, reported);
    this.#statuses.set(deployment, status);
    if (status !== "missing") this.#missingSince.delete(deployment);
    else if (!this.#missingSince.has(deployment)) this.#missingSince.set(deployment, now);
  }

  /**
   * Proposes the conditions that have been met, or the reasons for waiting. Returns the time of the next
   * check.
   */
  advance(step: LeaderStep): Instant | undefined {
    const { awaits, awaitedVersions, unplaced } = step.state;
    const statuses = new Map(this.#statuses);
    for (const [name, awaited] of Object.entries(awaitedVersions)) {
      const reported = this.versions.get(name);
      statuses.set(name, reported === undefined ? "idle" : standingSince(awaited, reported));
    }
    const reached = Object.entries(awaits).filter(([name, condition]) => {
      const status = statuses.get(name);
      return status !== undefined && isReached(condition, status);
    });
    if (reached.length > 0) {
      const versions = Object.keys(awaitedVersions).length === 0 ? {} : { versions: awaitedVersions };
      if (!step.isInFlight("reached"))
        step.propose({ kind: "reached", seen: Object.fromEntries(reached), ...versions });
      return undefined;
    }
    let againAt: Instant | undefined;
    for (const [name, since] of this.#missingSince) {
      if (awaits[name] === undefined || step.now >= since + missingMs) continue;
      statuses.delete(name);
      againAt = earlier(againAt, since + missingMs);
    }
    const { key, reasons } = waitingFor(awaits, statuses);
    if (key !== unplaced.key && !step.isInFlight("unplaceable"))
      step.propose({ kind: "unplaceable", key, reasons });
    return againAt;
  }
}
