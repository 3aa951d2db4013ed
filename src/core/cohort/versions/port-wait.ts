/** Which replicas are to be ready only once their port answers, and for how long their nodes wait for that. */
import type { PromiseTerms } from "../../../model/promise.ts";
import { readyWithinMsDefault } from "../../../model/update.ts";
import { isRunning, type PromiseRecord } from "../state.ts";
import type { StewardStep } from "../steward-step.ts";

/** With the trial after it, an update whose port never answers is over within the minute that a command waits. */
const portWaitMsMax = 30_000;

/** A first replica does not wait: it has nobody to serve in its place, and may need its own name before it listens. */
export function portWaitOf(
  { state }: StewardStep,
  { replica, templateHash }: PromiseRecord,
): Pick<PromiseTerms, "portWaitMs"> {
  const { rollout, replacements, promises, spec } = state;
  const isUpdate = rollout?.isUnderWay === true && rollout.former.length > 0;
  if (!isUpdate && ![...replacements.values()].includes(replica)) return {};
  // One wait in vain is enough for a version.
  for (const other of promises.values())
    if (other.templateHash === templateHash && isSilent(other)) return {};
  // A silent port is no failure of the version.
  const halfMs = Math.floor((spec.update?.readyWithinMs ?? readyWithinMsDefault) / 2);
  return { portWaitMs: Math.min(portWaitMsMax, halfMs) };
}

/** A ready container has nothing to say but that its port does not answer. */
function isSilent(promise: PromiseRecord): boolean {
  return (
    isRunning(promise) && promise.containers.some(({ ready, message }) => ready && message !== undefined)
  );
}
