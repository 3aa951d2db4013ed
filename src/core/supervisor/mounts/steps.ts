/** Decides when a replica's volumes are mounted and unmounted, and when their waiting I/O is aborted. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { isCause } from "../../../model/causes/parse.ts";
import type { Instant } from "../../machine.ts";
import { beginStop } from "../containers/exits.ts";
import type { Part } from "../containers/part.ts";
import { failureDelayMs } from "../containers/restart-policy.ts";
import type { Effects } from "../effects.ts";
import type { SupervisorOptions } from "../options.ts";
import { entryOf, isCompleted, setMessage, type Instance } from "../promises/instance.ts";
import { mayRun } from "../reconcile/next-step.ts";
import type { MountInput, MountStepName } from "./protocol.ts";
import type { Mounts } from "./state.ts";
import { isHolderTemplate } from "../../../model/deployment/template.ts";

export interface MountPass {
  readonly now: Instant;
  readonly options: SupervisorOptions;
  readonly effects: Effects;
  readonly isHalted: boolean;
  /** An earlier promise of the same slot that is still on the node. */
  readonly blocker: Instance | undefined;
  readonly mayStart: boolean;
  readonly wakeAt: (when: Instant) => void;
}

/** Decides whether the volumes must be unmounted. Runs before the containers' next steps are chosen. */
export function settleMounts(instance: Instance, mounts: Mounts, pass: MountPass): void {
  const { parts, entry } = instance;
  // A promise behind a live one has never mounted. Behind a released one it may have, because an old promise
  // table can list a stopped promise as `stopping` again.
  if (pass.blocker?.entry.desired === "running" && mounts.inFlight === undefined && !parts.some(usesMounts))
    mounts.state = "none";
  if (mounts.state === "none") return;
  abortIfStalled(instance, mounts, pass);
  const cause = mounts.brokenBy;
  if (cause !== undefined || (!isWanted(instance, pass) && !parts.some(mayRun))) mounts.isClosing = true;
  if (cause === undefined) return;
  for (const part of parts) {
    if (part.state.kind !== "running" || part.ending !== undefined) continue;
    beginStop(part, cause, pass.now);
    pass.effects.event({ name: "ending", promise: entry.terms.id, container: part.name, cause });
  }
}

/** Begins or cancels a step. Runs after the containers' next steps have begun. */
export function advanceMounts(instance: Instance, mounts: Mounts, pass: MountPass): void {
  const { now, effects } = pass;
  const { terms } = instance.entry;
  const { inFlight, failure } = mounts;
  if (inFlight?.step === "mount" && mounts.isClosing && !inFlight.isCancelled) {
    inFlight.isCancelled = true;
    effects.afterPersist({ kind: "mounts", action: "cancel", terms });
  }
  const step = inFlight === undefined ? neededStep(instance, mounts, pass) : undefined;
  if (failure !== undefined && failure.step === step && now < failure.retryAt) pass.wakeAt(failure.retryAt);
  else if (step !== undefined) {
    mounts.inFlight = { step, since: now, isCancelled: false };
    mounts.state = "unsure";
    // The end of the slot's earlier promise must be durable, or a new agent would repeat its `unmount`.
    effects.afterPersist({ kind: "mounts", action: step, terms });
  }
  const abortAt = trackStall(instance, mounts, pass);
  if (abortAt !== undefined) pass.wakeAt(abortAt);
  explainWait(instance, mounts, pass);
}

function isWanted(instance: Instance, { isHalted, now }: MountPass): boolean {
  const isOver = instance.entry.desired === "released" || isCompleted(instance);
  return !isOver && !isHalted && !hasLeaseExpired(instance, now);
}

function hasLeaseExpired({ lease }: Instance, now: Instant): boolean {
  return lease !== undefined && now >= lease.endsAt;
}

/** An exited container has no mount namespace, so it can stay for its logs. */
function usesMounts(part: Part): boolean {
  const isBusy = part.inFlight !== undefined && part.inFlight.step !== "ensure-image";
  return isBusy || mayRun(part) || part.state.kind === "created";
}

function neededStep(instance: Instance, mounts: Mounts, pass: MountPass): MountStepName | undefined {
  const { parts, endpoint } = instance;
  if (pass.blocker !== undefined) return undefined;
  if (mounts.isClosing) return parts.some(usesMounts) ? undefined : "unmount";
  if (mounts.state === "ready" || !isWanted(instance, pass)) return undefined;
  // A new agent adopts the mounts of running containers at once, also without a lease.
  if (parts.some(({ state }) => state.kind === "running")) return "mount";
  const hasImages = parts.every((part) => part.hasImage || entryOf(instance, part).isDone);
  return pass.mayStart && (hasImages || endpoint === "ready") ? "mount" : undefined;
}

/** Returns the operation that ends quickly unless it waits for I/O. */
function stalledOperation(
  instance: Instance,
  mounts: Mounts,
  pass: MountPass,
): "container" | "unmount" | undefined {
  if (mounts.state === "none") return undefined;
  const isStalled = (part: Part): boolean => {
    const { state, inFlight, ending } = part;
    // At the lease's expiry, the guard has sent SIGKILL.
    if (state.kind === "running") return ending?.sent === "kill" || hasLeaseExpired(instance, pass.now);
    if (inFlight?.step === "create" || inFlight?.step === "start")
      return mounts.isClosing || !isWanted(instance, pass);
    // The stall that a `remove` begins lasts through the delays between its retries.
    const isOverdue = state.kind === "ended" || mounts.isClosing || mounts.stall !== undefined;
    return inFlight?.step === "remove" || (mayRun(part) && isOverdue);
  };
  if (instance.parts.some(isStalled)) return "container";
  return (mounts.inFlight ?? mounts.failure)?.step === "unmount" ? "unmount" : undefined;
}

/** Updates `stall`, and returns the time at which the I/O is aborted. */
function trackStall(instance: Instance, mounts: Mounts, pass: MountPass): Instant | undefined {
  const of = stalledOperation(instance, mounts, pass);
  if (of !== mounts.stall?.of) mounts.stall = of === undefined ? undefined : { of, since: pass.now };
  if (mounts.stall === undefined) return undefined;
  const { killGraceMs, abortIoAfterMs, abortUnmountAfterMs } = pass.options;
  if (mounts.brokenBy !== undefined) return mounts.stall.since + killGraceMs;
  // The unmount of a shared volume waits for killed users, whose writes may be held.
  const isUrgent =
    pass.isHalted || (isHolderTemplate(instance.entry.terms.template) && hasLeaseExpired(instance, pass.now));
  return mounts.stall.since + (of === "unmount" && !isUrgent ? abortUnmountAfterMs : abortIoAfterMs);
}

function abortIfStalled(instance: Instance, mounts: Mounts, pass: MountPass): void {
  const abortAt = trackStall(instance, mounts, pass);
  if (abortAt === undefined || pass.now < abortAt) return;
  mounts.stall = undefined;
  mounts.brokenBy ??= causeText("volume-hung");
  pass.effects.beforePersist({ kind: "mounts", action: "abort-io", terms: instance.entry.terms });
}

function explainWait(instance: Instance, { failure, inFlight }: Mounts, pass: MountPass): void {
  const { desired, message } = instance.entry;
  // The reasons for a withdrawal, a returned promise and a missing lease take precedence.
  if (message !== undefined && (instance.isWithdrawn || desired === "released" || !pass.mayStart)) return;
  if (failure !== undefined)
    return setMessage(instance, causeText(`${failure.step}-failed`, { error: failure.message }));
  if (inFlight?.step !== "mount" || instance.parts.some(mayRun)) return;
  const slowAt = inFlight.since + pass.options.mountMessageDelayMs;
  if (pass.now < slowAt) pass.wakeAt(slowAt);
  else setMessage(instance, causeText("awaiting-mount"));
}

function clearMessage(instance: Instance): void {
  if (isCause(instance.entry.message, "awaiting-mount", "mount-failed", "unmount-failed"))
    setMessage(instance, undefined);
}

/** Applies an input. Returns a reason if the node should give the promise back. */
export function applyMountInput(
  instance: Instance,
  input: MountInput,
  pass: Pick<MountPass, "now" | "options" | "effects">,
): Cause | undefined {
  const { mounts } = instance;
  if (mounts === undefined || mounts.state === "none") return undefined;
  instance.needsVisit = true;
  if (input.kind === "mount-copying") return void beginCopying(instance, mounts);
  if (input.kind === "mount-broken") mounts.brokenBy ??= input.cause;
  const { inFlight } = mounts;
  if (input.kind === "mount-broken" || inFlight === undefined) return undefined;
  const { step } = inFlight;
  mounts.inFlight = undefined;
  // A mount that broke before its step ended counts as failed, so that it is not repeated without a delay.
  const brokenBy = step === "mount" ? mounts.brokenBy : undefined;
  if (brokenBy !== undefined)
    return stepFailed(instance, mounts, { step, message: brokenBy, isMachineFault: false }, pass);
  if (input.kind === "mount-step-done") stepDone(instance, mounts, step, input.isPlain === true);
  else if (!inFlight.isCancelled) return stepFailed(instance, mounts, { ...input, step }, pass);
  return undefined;
}

/** An earlier failure would roll the update back in mid-copy. A copy that fails itself must still do that. */
function beginCopying(instance: Instance, mounts: Mounts): void {
  if (mounts.hasCopied) return;
  mounts.hasCopied = true;
  mounts.failure = undefined;
  clearMessage(instance);
}

function stepFailed(
  instance: Instance,
  mounts: Mounts,
  {
    step,
    message,
    isMachineFault,
  }: { readonly step: MountStepName; readonly message: string; readonly isMachineFault: boolean },
  { now, options, effects }: Pick<MountPass, "now" | "options" | "effects">,
): Cause | undefined {
  const { failure } = mounts;
  const promise = instance.entry.terms.id;
  const count = failure?.step === step ? failure.count + 1 : 1;
  const delayMs = Math.min(options.mountRetryMaxMs, failureDelayMs(count, false, options));
  mounts.failure = { step, count, message, retryAt: now + delayMs };
  if (message !== failure?.message) effects.event({ name: "mount-failed", promise, step, message });
  const isLast = step === "mount" && isMachineFault && count >= options.ownFailuresMax;
  return isLast && !instance.parts.some(mayRun) ? causeText("mount-failed", { error: message }) : undefined;
}

function stepDone(instance: Instance, mounts: Mounts, step: MountStepName, isPlain: boolean): void {
  // The backoff of a failed `mount` outlasts the cleanup after it.
  const isRetried = instance.entry.desired === "running" && !isCompleted(instance);
  if (mounts.failure?.step === step || !isRetried) mounts.failure = undefined;
  clearMessage(instance);
  if (step === "mount") {
    mounts.state = "ready";
    if (isPlain) instance.mounts = undefined;
    return;
  }
  mounts.state = "none";
  mounts.isClosing = false;
  mounts.brokenBy = undefined;
}
