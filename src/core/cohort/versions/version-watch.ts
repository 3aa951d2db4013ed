/**
 * Decides the outcome of a rollout. A version has settled when all its scheduled replicas have run for a
 * while. A version has failed when one of its replicas crash-loops, cannot start its command, or stays
 * unready for too long, or when its requests fail (traffic-trial.ts). With `onFailure: wait`, none of these counts before `readyWithin` has passed.
 *
 * An image that cannot be pulled or a lack of capacity is not a failure: nothing has changed yet, and the
 * update waits. A replica with `restart: never` does not fail its version either, because a rollback would
 * run the previous version a second time.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { startupAllowanceMs } from "../../../model/container/probe.ts";
import { failedContainer } from "../../../model/cohort/promise.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { readyWithinMsDefault } from "../../../model/deployment/update-policy.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";
import type { Instant } from "../../machine.ts";
import { isOwnSlot } from "../slots.ts";
import { isAvailable, isServing, type PromiseRecord } from "../state.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import { rollbackFlags } from "../log/entry-flags.ts";
import { outdatedNodeNames } from "../fleet.ts";
import type { TrafficVerdict } from "../traffic/traffic-trial.ts";
import { failureActionOf } from "./return-checks.ts";
import { outageLimitMs } from "./outage.ts";
import type { Observations } from "./observations.ts";
import { isUnreachable } from "./port-wait.ts";
import { isReturn, mayFail } from "./versions.ts";
import { isOutdated } from "./kept-versions.ts";
import { crashLoopRestarts } from "../../../model/deployment/crash-loop.ts";

/** Proposes the rollout's outcome once it is known, and returns the time of the next check. */
export function watchVersion(
  step: LeaderStep,
  observations: Observations,
  traffic: TrafficVerdict,
): Instant | undefined {
  const { state, now, options } = step;
  if (state.rollout?.isUnderWay !== true || state.status !== "active") return undefined;
  const { templateHash, spec, rollout } = state;
  // A version that has never run gets its trial when the deployment starts.
  const isNew = (rollout.hasRun ?? rollout.isRecovered) === undefined && !isReturn(rollout, templateHash);
  if (isNew && isStopped(spec) && state.job === undefined) return undefined;
  const fresh = servingOf(step).filter((promise) => promise.templateHash === templateHash);
  const failure = mayFail(state.rollout) ? failureOf(step, fresh, observations) : {};
  const cause = failure.cause ?? traffic.failure;
  if (cause !== undefined) {
    const protectsData = spec.update?.onFailure === undefined && failureActionOf(state) === "wait";
    // An older release would roll back, so the failure stays unlogged until all nodes know the flag.
    const mustWait = protectsData && outdatedNodeNames(step.fleet, 7).length > 0;
    if (!step.isInFlight("failed") && !mustWait)
      step.propose({
        kind: "failed",
        templateHash,
        cause,
        ...(protectsData && { protectsData }),
        ...rollbackFlags(state, step.fleet),
      });
    return undefined;
  }
  if (rolledOutReplicas(step) === undefined || isUnreachable(state, step.fleet)) return failure.dueAt;
  if (traffic.isHeld === true || (traffic.pendingUntil ?? now) > now) return failure.dueAt;
  // Probes end the trial sooner, but a crash within `trialMs` is still rolled back.
  const watchMs = Math.max(options.trialMs, spec.update?.watchMs ?? 0);
  const settledAt = Math.max(now, ...fresh.map(({ id }) => (observations.get(id)?.since ?? now) + watchMs));
  if (settledAt > now) return earlier(failure.dueAt, settledAt);
  if (!step.isInFlight("settled")) step.propose({ kind: "settled", templateHash });
  return undefined;
}

function servingOf({ state, isLost }: LeaderStep): readonly PromiseRecord[] {
  return [...state.promises.values()].filter((one) => isServing(one) && !isLost(one.node));
}

/** Returns the desired version's replicas once all that can be scheduled are available, and no outdated one serves. */
export function rolledOutReplicas(step: LeaderStep): readonly PromiseRecord[] | undefined {
  const { state } = step;
  const serving = servingOf(step);
  const fresh = serving.filter((promise) => promise.templateHash === state.templateHash);
  const hasAll =
    !serving.some((one) => isOutdated(state, one)) && (fresh.length > 0 || isStopped(state.spec));
  const isFull = serving.filter(({ replica }) => isOwnSlot(state, replica)).length === state.spec.replicas;
  return hasAll && fresh.every(isAvailable) && (isFull || state.unplaced.key !== "") ? fresh : undefined;
}

function failureOf(
  step: LeaderStep,
  fresh: readonly PromiseRecord[],
  observations: Observations,
): { readonly cause?: Cause; readonly dueAt?: Instant } {
  const {
    state: { spec },
    now,
  } = step;
  const { template, update } = spec;
  if (template.restart === "never") return {};
  const readyWithinMs = update?.readyWithinMs ?? readyWithinMsDefault;
  const startupMs = Math.max(0, ...template.containers.map(({ probes }) => startupAllowanceMs(probes)));
  let dueAt: Instant | undefined;
  for (const promise of fresh) {
    const name = `${deploymentName(spec)}/${promise.replica}`;
    const how = endOf(name, promise);
    const seen = observations.get(promise.id);
    if (how !== undefined) {
      const failsAt = update?.onFailure === "wait" ? (seen?.firstSeenAt ?? now) + readyWithinMs : now;
      if (failsAt <= now) return { cause: how };
      dueAt = earlier(dueAt, failsAt);
    }
    if (seen?.standing !== "unwell") continue;
    const waitMs = Math.min(readyWithinMs, outageLimitMs(step, promise) ?? Infinity);
    const lateAt = seen.since + startupMs + waitMs;
    const code = waitMs < readyWithinMs ? "outage-timeout" : "ready-timeout";
    const seconds = (startupMs + waitMs) / 1_000;
    if (lateAt <= now) return { cause: causeText(code, { replica: name, seconds, cause: promise.message }) };
    dueAt = earlier(dueAt, lateAt);
  }
  return dueAt === undefined ? {} : { dueAt };
}

/** Describes a permanent failure or a crash loop. Returns undefined if there is neither. */
function endOf(replica: string, { phase, restarts, containers, message }: PromiseRecord): Cause | undefined {
  if (phase === "completed") {
    const failed = failedContainer(containers);
    const how =
      failed?.exitCode === undefined
        ? causeText("exit-code-unknown")
        : causeText("exited", { code: failed.exitCode });
    return failed && causeText("replica-exited", { replica, cause: failed.lastEnd ?? how });
  }
  if (phase !== "backoff") return undefined;
  // A missing image is not a failure of the version.
  const unstartable = containers.find((one) => one.needsChange === true && one.imageDigest !== undefined);
  if (unstartable !== undefined)
    return causeText("replica-cannot-start", {
      replica,
      cause: unstartable.message ?? message ?? causeText("program-missing"),
    });
  if (restarts < crashLoopRestarts) return undefined;
  const end =
    containers.find((one) => one.phase !== "completed" && one.lastEnd !== undefined)?.lastEnd ?? message;
  return causeText("crash-loop", { replica, count: restarts + 1, cause: end });
}
