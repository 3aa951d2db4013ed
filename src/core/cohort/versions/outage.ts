/**
 * Updates during which no replica serves: the warning before such an update, and the shorter readiness
 * timeout for its new replica.
 */
import { haveSameDigests } from "../../../model/images/pin.ts";
import { stopsFirstWarning, updateStopsFirst } from "../../../model/deployment/stop-first.ts";
import { outageMsMin } from "../../../model/deployment/update-policy.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import { isRunning, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { haveSameContents } from "./embedded-configs.ts";
import { slowestStartMs } from "./past-runs.ts";
import { lastThatRan } from "./versions.ts";
import { isOutdated } from "./kept-versions.ts";

/** A new replica may take this many times as long as the slowest earlier start. */
const startFactor = 3;

/** Returns the warning for the response to a change, when the update will stop the only replica before its successor starts. */
export function outageWarning({
  status,
  spec,
  promises,
  templates,
  templateHash,
  heldUpdate,
}: CohortState): string | undefined {
  const [only, ...others] = [...promises.values()].filter(isServing);
  if (status !== "active" || only === undefined || others.length > 0 || !isRunning(only)) return undefined;
  const next =
    heldUpdate?.failure === undefined && heldUpdate !== undefined ? heldUpdate : { spec, templateHash };
  const old = templates.get(only.templateHash);
  const isUpdate = old !== undefined && isOutdated(next, only);
  return isUpdate && updateStopsFirst(old, next.spec) ? stopsFirstWarning : undefined;
}

/**
 * Returns how long a new replica may be unready while no replica serves, or undefined when `readyWithin`
 * applies.
 *
 * A new version may migrate its data for minutes, and a rollback in the middle would do harm. The wait is
 * therefore shortened only in two cases: the replica has crashed again and waits for its restart, or its
 * version differs from the last working version only in secrets and configs.
 */
export function outageLimitMs({ state, isLost }: LeaderStep, { phase }: PromiseRecord): number | undefined {
  const { spec, templateHash, promises, rollout, history } = state;
  const back = lastThatRan(rollout);
  if (back === undefined || spec.update?.readyWithinMs !== undefined || spec.update?.onFailure !== undefined)
    return undefined;
  if (promises.values().some((one) => isRunning(one) && !isLost(one.node))) return undefined;
  const hasOnlyNewValues =
    baseHash(back.templateHash) === baseHash(templateHash) &&
    haveSameDigests(state.pins.get(back.templateHash), state.pins.get(templateHash)) &&
    !haveSameContents(spec.template, back.template);
  const startMs = phase === "backoff" || hasOnlyNewValues ? slowestStartMs(history) : undefined;
  return startMs === undefined
    ? undefined
    : Math.max(outageMsMin, 1_000 * Math.ceil((startFactor * startMs) / 1_000));
}
