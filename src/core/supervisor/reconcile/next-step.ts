/**
 * Decides the supervisor's next action ("move") for each container of a replica, and for its network. A
 * "step" is one operation, such as pulling an image or starting a container.
 */
import { runtimeOf } from "../../../model/runtimes/runtime-table.ts";
import type { Instant } from "../../machine.ts";
import {
  entryOf,
  isCompleted,
  type Instance,
  areVolumesReady,
  isUnmounted,
  stopTimeoutOf,
} from "../promises/instance.ts";
import type { StepName } from "../protocol.ts";
import { isSidecar, startsBefore, type Lane, type Part } from "../containers/part.ts";
import { awaitsClient } from "../containers/attach-wait.ts";
import { blocksContainers, isStoppingForSleep } from "../sleep/state.ts";

export type Move =
  | { readonly kind: "step"; readonly step: StepName }
  | { readonly kind: "abort" }
  /** A step is in flight, or there is nothing to do until the state changes. */
  | { readonly kind: "rest" }
  /** Nothing to do before `until`. */
  | { readonly kind: "wait"; readonly until: Instant }
  /** An earlier promise of the same slot is not gone yet. */
  | { readonly kind: "blocked" };

const idle: Move = { kind: "rest" };

function step(name: StepName): Move {
  return { kind: "step", step: name };
}

export interface StartConditions {
  /** An earlier promise of the same slot is still on the node. */
  readonly isBlocked: boolean;
  /** A restore replaces the directories that a created container has bind-mounted. */
  readonly isRestoring: boolean;
  /** The instance is not held, and has a lease or needs none. */
  readonly mayStart: boolean;
}

/** Returns a container's next move. */
export function partMove(instance: Instance, part: Part, now: Instant, conditions: StartConditions): Move {
  const isReleased = instance.entry.desired === "released";
  if (part.inFlight !== undefined)
    return isObsolete(instance, part, part.inFlight.step) && !part.isAborting ? { kind: "abort" } : idle;
  if (blocksContainers(instance)) return idle;
  if (part.retryAt !== undefined && now < part.retryAt) return { kind: "wait", until: part.retryAt };
  const closing = closingMove(instance, part);
  if (closing !== undefined) return closing;
  if (isReleased) return releaseMove(instance, part, now);
  if (part.state.kind === "running") {
    if (part.ending !== undefined) return endingMove(instance, part, now);
    return entryOf(instance, part).awaitsHook === true ? step("post-start") : idle;
  }
  // The container may still be running, so it must be removed even if it will not restart.
  if (part.state.kind === "ended" && part.state.remains === "doubtful") return step("remove");
  return isCompleted(instance) || entryOf(instance, part).isDone
    ? idle
    : startMove(instance, part, conditions);
}

/** Returns true if the container runs, and nothing is about to stop it. */
export function staysRunning({ entry }: Instance, { state, ending }: Part): boolean {
  return entry.desired === "running" && state.kind === "running" && ending === undefined;
}

/** Returns true for a step that may take long, and whose result is no longer needed. */
function isObsolete(instance: Instance, part: Part, name: StepName): boolean {
  if (name === "post-start") return !staysRunning(instance, part);
  if (name === "pre-stop") return part.template.preStop?.kind === "sleep" && part.state.kind !== "running";
  if (name === "create" && instance.mounts?.isClosing === true) return true;
  const isSlow = name === "ensure-image" || (name === "create" && (isVm(instance) || !isUnmounted(instance)));
  return isSlow && instance.entry.desired === "released";
}

/** Returns the move that frees the replica's mounts for `unmount`, if the container needs one. */
function closingMove({ mounts }: Instance, { state, ending }: Part): Move | undefined {
  if (mounts?.isClosing !== true) return undefined;
  if (state.kind === "created" || state.kind === "unsure") return step("remove");
  return state.kind === "running" && ending?.sent !== "kill" ? step("kill") : undefined;
}

function startMove(
  instance: Instance,
  part: Part,
  { isBlocked, isRestoring, mayStart }: StartConditions,
): Move {
  const { state } = part;
  if (state.kind === "unsure" || (state.kind === "created" && isRestoring)) return step("remove");
  if (isBlocked) return { kind: "blocked" };
  if (!part.hasImage && state.kind !== "created") return step("ensure-image");
  if (instance.endpoint !== "ready" || instance.inFlight !== undefined) return idle;
  if (!mayStart || !areVolumesReady(instance) || isStoppingForSleep(instance)) return idle;
  if (instance.sleep?.stage === "asleep") return sleepingMove(instance, part);
  if (!isTurnOf(instance, part) || awaitsClient(instance, part)) return idle;
  return step(state.kind === "created" ? "start" : "create");
}

/**
 * A sleeping replica's next containers are created in advance, so that a wake only has to start them. A VM is
 * not, because a created VM already has its memory.
 */
function sleepingMove(instance: Instance, { state }: Part): Move {
  return isVm(instance) || state.kind === "created" || instance.parts.some(mayRun) ? idle : step("create");
}

function isVm({ entry }: Instance): boolean {
  return runtimeOf(entry.terms.template).adapter === "vm";
}

/**
 * Returns true if `part` may start according to the start order. Each init container must finish before the
 * next container starts. Every other container waits until all earlier containers have started.
 * A container that restarts alone does not wait for hooks and startup probes again.
 */
function isTurnOf(instance: Instance, part: Part): boolean {
  return instance.parts.every((earlier) => {
    if (!startsBefore(earlier, part)) return true;
    if (earlier.isInit) return entryOf(instance, earlier).isDone;
    const { isDone, awaitsWake, awaitsHook, hasStartedUp } = entryOf(instance, earlier);
    if (isDone || !earlier.hasStarted || awaitsWake === true) return isDone;
    if (part.hasStarted && entryOf(instance, part).awaitsWake !== true) return true;
    if (earlier.template.startsBefore !== undefined) return hasStartedUp && staysRunning(instance, earlier);
    return awaitsHook !== true || earlier.retryAt !== undefined;
  });
}

/** Without `stopTogether`, containers stop one at a time, in reverse start order. */
export function mayBeginStop({ entry, parts }: Instance, part: Part): boolean {
  return entry.terms.template.stopTogether ?? !parts.some((one) => startsBefore(part, one) && mayRun(one));
}

/** Returns the next move of a released container. */
function releaseMove(instance: Instance, part: Part, now: Instant): Move {
  const { kind } = part.state;
  if (kind === "none") return idle;
  if (kind === "ended" || kind === "created") return step("remove");
  if (!mayBeginStop(instance, part)) return idle;
  return kind === "unsure" ? step("remove") : endingMove(instance, part, now);
}

export function mayRun({ inFlight, state }: Part): boolean {
  if (state.kind === "ended") return state.remains === "doubtful";
  return state.kind === "running" || state.kind === "unsure" || inFlight?.step === "start";
}

/** With `stopTogether`, a sidecar's stop signal waits for the later containers, until its time is up. */
function signalMove(instance: Instance, part: Part, now: Instant): Move {
  const { entry, lease, parts } = instance;
  if (entry.terms.template.stopTogether !== true || !isSidecar(part)) return step("stop");
  const until = Math.min(part.ending?.killAt ?? now, lease?.endsAt ?? Infinity);
  const isNeeded = parts.some(
    (one) => startsBefore(part, one) && mayRun(one) && !staysRunning(instance, one),
  );
  return isNeeded && now < until ? { kind: "wait", until } : step("stop");
}

function endingMove(instance: Instance, part: Part, now: Instant): Move {
  const { ending, template, isInit } = part;
  if (ending === undefined || ending.sent === "nothing") {
    if (stopTimeoutOf(instance, part) === 0) return step("kill");
    return template.preStop !== undefined && !isInit ? step("pre-stop") : signalMove(instance, part, now);
  }
  if (ending.sent === "hook") return signalMove(instance, part, now);
  if (now < ending.until) return { kind: "wait", until: ending.until };
  return ending.sent === "stop" ? step("kill") : idle;
}

/**
 * Returns the next move for the replica's network. The network is created once all images are present, and
 * removed once all containers are gone.
 */
export function networkMove(instance: Instance, now: Instant, isBlocked: boolean): Move {
  const { endpoint, entry, inFlight, parts, retryAt } = instance;
  if (inFlight !== undefined || instance.sleep?.inFlight !== undefined) return idle;
  const wants = entry.desired === "released" ? wantsDetach(instance) : wantsAttach(instance);
  if (!wants || (entry.desired === "running" && isBlocked)) return idle;
  if (endpoint === (entry.desired === "released" ? "none" : "ready")) return idle;
  if (parts.some((part) => part.inFlight !== undefined)) return idle;
  if (retryAt !== undefined && now < retryAt) return { kind: "wait", until: retryAt };
  return step(entry.desired === "released" ? "detach" : "attach");
}

function wantsDetach({ parts }: Instance): boolean {
  return parts.every(({ state }) => state.kind === "none");
}

/**
 * Returns true if the replica's network should be created. Containers that still run in a previous, vanished
 * network must stop first.
 */
function wantsAttach(instance: Instance): boolean {
  if (isCompleted(instance)) return false;
  return instance.parts.every((part) => {
    const isIdle = part.state.kind === "none" || (part.state.kind === "ended" && !mayRun(part));
    return isIdle && (part.hasImage || entryOf(instance, part).isDone);
  });
}

/**
 * Returns true if a container is waiting to start but the replica's network is missing. In that case, the
 * running containers must restart in a new network.
 */
export function lacksNetwork(instance: Instance): boolean {
  if (instance.endpoint === "ready" || isCompleted(instance)) return false;
  return instance.parts.some((part) => {
    const isIdle = part.state.kind === "none" || part.state.kind === "ended";
    return isIdle && !part.isInit && part.retryAt === undefined && !entryOf(instance, part).isDone;
  });
}

export function laneOf(instance: Instance, name: StepName): Lane {
  const { template, deployment } = instance.entry.terms;
  const mayHang = !isUnmounted(instance) && name !== "attach" && name !== "detach";
  const scope = mayHang ? (`deployment ${deployment}` as const) : runtimeOf(template).adapter;
  switch (name) {
    case "ensure-image":
      return "image";
    case "post-start":
    case "pre-stop":
      return "hook";
    case "stop":
    case "kill":
    case "detach":
      return `stop ${scope}`;
    case "attach":
    case "create":
    case "start":
      return `start ${scope}`;
    case "remove":
      return instance.entry.desired === "released" ? `stop ${scope}` : `start ${scope}`;
  }
}
