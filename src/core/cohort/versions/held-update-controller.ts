/**
 * The leader's controller for a held update. The controller evaluates the dependency versions that the leader
 * has received in its term.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { DeploymentName } from "../../../model/ids.ts";
import { verdictOn, type Verdict } from "../../../model/deployment/update-order.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Instant } from "../../machine.ts";
import { missingMs, type DependencyTracker } from "../dependencies.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import { trialFlag } from "../log/entry-flags.ts";
import { heldFor, waitingUpdate } from "./held-update.ts";

/**
 * A dependency that is still missing after this time counts as deleted. A node may treat an outdated endpoint
 * list as fresh for a while, so this time is longer than that period.
 */
export const goneMs = 30_000;

export class HeldUpdateController {
  readonly #dependencies: DependencyTracker;
  readonly #isUntried: (state: LeaderStep["state"]) => boolean;
  #missingSince = new Map<string, Instant>();
  #deadline: Instant | undefined;

  constructor(dependencies: DependencyTracker, isUntried: (state: LeaderStep["state"]) => boolean) {
    this.#isUntried = isUntried;
    this.#dependencies = dependencies;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Proposes a log entry when the status of the awaited dependency versions has changed. */
  advance(step: LeaderStep): void {
    this.#deadline = undefined;
    const { state, now } = step;
    const before = this.#missingSince;
    const update = waitingUpdate(state);
    if (before.size > 0) this.#missingSince = new Map();
    if (update === undefined) return;
    const versions = state.awaitedVersions;
    const reached: DeploymentName[] = [];
    const reasons: Cause[] = [];
    let failure: Cause | undefined;
    for (const [name, condition] of Object.entries(heldFor(state))) {
      const awaited = versions[name];
      if (awaited === undefined) continue;
      let verdict = verdictOn(awaited, condition, this.#dependencies.versions.get(name));
      if (verdict.kind === "missing") {
        // Each new spec restarts the timeout.
        const key = `${name} ${update.declaredMs}`;
        const since = before.get(key) ?? now;
        this.#missingSince.set(key, since);
        const dueAt = [since + missingMs, since + goneMs].find((at) => at > now);
        this.#deadline = earlier(this.#deadline, dueAt);
        verdict = verdictOnMissing(awaited.templateHash !== "", since, now);
      }
      // Omit the cause if the dependency is in another namespace, because the cause may contain details that
      // this namespace must not read.
      const isSameNamespace = name.startsWith(`${state.spec.namespace}/`);
      if (verdict.kind === "failed")
        failure ??= causeText(verdict.reason, { name, cause: isSameNamespace ? verdict.cause : undefined });
      else if (verdict.kind !== "waiting") reached.push(name);
      else reasons.push(causeText("awaiting-dependency", { name, condition, cause: verdict.blockedReason }));
    }
    const hasChanged =
      failure !== undefined || reached.length > 0 || reasons.join() !== update.reasons.join();
    if (hasChanged && !step.isInFlight("awaited"))
      step.propose({
        kind: "awaited",
        versions,
        reached,
        reasons,
        ...omitUndefined({ failure }),
        ...trialFlag({ kind: "awaited" }, this.#isUntried(state), step.fleet),
      });
  }
}

function verdictOnMissing(wasDeclared: boolean, since: Instant, now: Instant): Verdict {
  if (now >= since + goneMs)
    return { kind: "failed", reason: wasDeclared ? "dependency-deleted" : "dependency-not-created" };
  if (now < since + missingMs) return { kind: "waiting" };
  return {
    kind: "waiting",
    blockedReason: wasDeclared ? causeText("is-missing") : causeText("is-not-created"),
  };
}
