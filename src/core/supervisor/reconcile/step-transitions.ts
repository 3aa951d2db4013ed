/**
 * State transitions of a replica when a step starts, succeeds or fails. A step is one operation of the
 * supervisor, such as pulling an image, creating the network or stopping a container.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { Instant } from "../../machine.ts";
import { staysRunning } from "./next-step.ts";
import { beginStop, containerEnded } from "../containers/exits.ts";
import {
  countTry,
  updateContainerEntry,
  entryOf,
  setEndpoint,
  setImageProbe,
  setMessage,
  setPartMessage,
  setPin,
  stopTimeoutOf,
  type Instance,
} from "../promises/instance.ts";
import type { SupervisorInput, StepFailure, StepName } from "../protocol.ts";
import type { SupervisorOptions } from "../options.ts";
import { endedRun, noRun, type Part, type StepInFlight } from "../containers/part.ts";
import { beginProbing, hookSucceeded } from "../health/probes.ts";
import { failureDelayMs } from "../containers/restart-policy.ts";
import { isCause } from "../../../model/causes/parse.ts";

type StepDone = Extract<SupervisorInput, { readonly kind: "step-done" }>;

export function networkStepBegun(instance: Instance, inFlight: StepInFlight): void {
  instance.inFlight = inFlight;
  if (inFlight.step !== "attach") return;
  setMessage(instance, undefined);
  instance.endpoint = "unsure";
  // Init containers run again for a new network, because their work may have been lost with the old network.
  for (const part of instance.parts) {
    part.hasStarted = false;
    const { attempt, isDone } = entryOf(instance, part);
    if (!part.isInit || !isDone) continue;
    updateContainerEntry(instance, part, {
      isDone: false,
      attempt: part.isAttemptFresh ? attempt : attempt + 1,
    });
    part.isAttemptFresh = true;
    // Persist the reset of `isDone` before the new network exists. Otherwise a restarted agent would mistake
    // the new network for the old one, and skip the init containers.
    instance.isDirty = true;
  }
}

export function partStepBegun(instance: Instance, part: Part, inFlight: StepInFlight, now: Instant): void {
  const { step } = inFlight;
  part.inFlight = inFlight;
  part.isAborting = false;
  if (step === "pre-stop" || step === "stop" || step === "kill") {
    recordStopAction(instance, part, step, now);
    return;
  }
  if (instance.entry.desired === "running") {
    // Clear the messages about earlier waits.
    if (!part.isBegun) setPartMessage(instance, part, undefined);
    setMessage(instance, undefined);
    part.isBegun = true;
  }
  if (step === "start") countTry(instance);
  if (step !== "create") return;
  const replaces = part.state.kind === "ended" ? part.state.attempt : undefined;
  part.state = { kind: "unsure", attempt: entryOf(instance, part).attempt, replaces };
  part.isAttemptFresh = false;
}

/** Records a stop action. The hook's duration counts towards the stop timeout. */
function recordStopAction(
  instance: Instance,
  part: Part,
  step: "pre-stop" | "stop" | "kill",
  now: Instant,
): void {
  const { ending } = part;
  part.ending = {
    ...ending,
    sent: step === "pre-stop" ? "hook" : step,
    until: now,
    killAt: ending?.killAt ?? now + stopTimeoutOf(instance, part),
    cause: ending?.cause,
  };
}

export function networkStepDone(instance: Instance, done: StepDone): void {
  instance.inFlight = undefined;
  instance.networkFailures = 0;
  if (done.step === "attach") {
    instance.endpoint = "ready";
    instance.networkNamespace = defined(done.networkNamespace, "the network namespace of an endpoint");
    setEndpoint(instance, done);
    return;
  }
  instance.endpoint = "none";
  instance.networkNamespace = undefined;
}

export function partStepDone(
  instance: Instance,
  part: Part,
  done: StepDone,
  now: Instant,
  options: SupervisorOptions,
): void {
  part.inFlight = undefined;
  const { state } = part;
  switch (done.step) {
    case "ensure-image":
      part.hasImage = true;
      // The leader would take an old pull error beside a digest for a container that cannot start.
      if (isCause(entryOf(instance, part).message, "image-pull-failed"))
        setPartMessage(instance, part, undefined);
      if (done.imageDigest !== undefined)
        updateContainerEntry(instance, part, { imageDigest: done.imageDigest });
      if (done.pin !== undefined) setPin(instance, part, done.pin);
      if (done.unnamedData !== undefined)
        updateContainerEntry(instance, part, { unnamedData: done.unnamedData });
      setImageProbe(instance, part, done.imageProbe);
      part.startGraceMs = done.startGraceMs;
      return;
    case "create":
      if (state.kind === "unsure") part.state = { kind: "created", attempt: state.attempt };
      return;
    case "start":
      started(instance, part, now);
      return;
    case "post-start":
      if (staysRunning(instance, part)) hookSucceeded(instance, part, now);
      return;
    case "stop": {
      // The stop signal gets a minimum grace period, however long the hook took.
      const earliestKillAt = now + Math.min(stopTimeoutOf(instance, part), options.stopGraceMs);
      waitForExit(part, Math.max(earliestKillAt, part.ending?.killAt ?? now));
      return;
    }
    case "kill":
      waitForExit(part, now + options.killGraceMs);
      return;
    case "remove":
      removed(instance, part);
      return;
    case "pre-stop":
    case "attach":
    case "detach":
  }
}

/**
 * Handles a removed container. A container that might still have been running has now certainly exited, so
 * the restart policy can be applied.
 */
function removed(instance: Instance, part: Part): void {
  const { state } = part;
  if (instance.entry.desired === "running" && state.kind === "ended" && !state.isSettled) {
    part.state = { ...state, remains: "nothing" };
    return;
  }
  part.state = state.kind === "unsure" && state.replaces !== undefined ? endedRun(state.replaces) : noRun;
  part.ending = undefined;
}

function waitForExit(part: Part, until: Instant): void {
  if (part.ending !== undefined) part.ending = { ...part.ending, until };
}

function started(instance: Instance, part: Part, now: Instant): void {
  const { state } = part;
  if (state.kind === "none") return;
  noteStart(instance, part, state.attempt);
  part.ending = undefined;
  // The container may have exited before the result of the start arrived.
  if (state.kind === "ended") return;
  part.state = { kind: "running", attempt: state.attempt, since: now };
  setPartMessage(instance, part, undefined);
  beginProbing(instance, part, now);
}

/** Records that an attempt has started. Each attempt is counted once, and a wake is not counted. */
export function noteStart(instance: Instance, part: Part, attempt: number): void {
  const { startedAttempt, starts, awaitsWake } = entryOf(instance, part);
  part.stepFailures = 0;
  part.hasStarted = true;
  countTry(instance);
  if (attempt <= startedAttempt) return;
  const counted = awaitsWake === true ? { awaitsWake: false } : { starts: starts + 1 };
  updateContainerEntry(instance, part, { startedAttempt: attempt, ...counted });
}

function failureCause(step: StepName, { message }: StepFailure): Cause {
  return causeText(step === "ensure-image" ? "image-pull-failed" : `${step}-failed`, { error: message });
}

export function networkStepFailed(
  instance: Instance,
  step: StepName,
  error: StepFailure,
  now: Instant,
  options: SupervisorOptions,
): void {
  instance.inFlight = undefined;
  // Once the promise is released, a failed `attach` does not matter, and cleanup continues without a backoff.
  if (instance.entry.desired === "released" && step === "attach") return;
  instance.networkFailures++;
  instance.retryAt = now + failureDelayMs(instance.networkFailures, error.permanent, options);
  setMessage(instance, failureCause(step, error));
}

export function partStepFailed(
  instance: Instance,
  part: Part,
  { step, error }: { readonly step: StepName; readonly error: StepFailure },
  now: Instant,
  options: SupervisorOptions,
): void {
  part.inFlight = undefined;
  const { state } = part;
  const isMissing = error.code === "no-such-container";
  switch (step) {
    case "start":
      if (state.kind === "ended") {
        noteStart(instance, part, state.attempt);
        return;
      }
      if (state.kind === "created" && !isMissing)
        part.state = { kind: "unsure", attempt: state.attempt, replaces: undefined };
      if (isMissing) part.state = noRun;
      break;
    case "post-start":
      if (!staysRunning(instance, part)) return;
      beginStop(part, failureCause(step, error), now);
      return setPartMessage(instance, part, part.ending?.cause);
    case "pre-stop":
    case "stop":
    case "kill":
      signalFailed(instance, part, { step, error }, now);
      return;
    case "remove":
      if (isMissing) {
        removed(instance, part);
        return;
      }
      break;
    case "ensure-image":
    case "attach":
    case "create":
    case "detach":
      break;
  }
  if (instance.entry.desired === "released" && step !== "remove") return;
  part.stepFailures++;
  part.retryAt = now + failureDelayMs(part.stepFailures, error.permanent, options);
  setPartMessage(instance, part, failureCause(step, error), error.owner === "spec");
}

/** Handles a failed signal or hook by escalating to the next action without waiting. */
function signalFailed(
  instance: Instance,
  part: Part,
  { step, error }: { readonly step: StepName; readonly error: StepFailure },
  now: Instant,
): void {
  if (step === "pre-stop") return;
  if (error.code === "no-such-container" || error.code === "not-running") {
    containerEnded(instance, part, undefined, now);
    return;
  }
  waitForExit(part, now);
}
