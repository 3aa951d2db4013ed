/**
 * Postpones the loss of a node if a replacement would lose or repeat something. A node that has shut down gets
 * time to boot, for the files in a replica's unnamed volumes, or for a job's last try that is not known to have
 * started. A silent node gets time to return, because its attempt may still run, or may have succeeded.
 */
import { maintenanceGraceMs, staysThroughShutdown } from "../../../model/fleet/maintenance.ts";
import type { NodeId } from "../../../model/ids.ts";
import { activeRuns } from "../../../model/jobs/job-state.ts";
import { silenceWaitMs, taskLabel, type RunWait } from "../../../model/jobs/run-wait.ts";
import type { Instant } from "../../machine.ts";
import { nodeName, type KnownFleet } from "../fleet.ts";
import { isWantedSlot } from "../slots.ts";
import { isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import type { NamedNode } from "../messages.ts";
import { runOf } from "../jobs/runs.ts";
import { isLastUnstartedTry } from "../jobs/tries.ts";
import { earlier, type LeaderStep } from "./leader-step.ts";
import { isOutdated } from "../versions/kept-versions.ts";

/** Each member of a cohort has one instance, so that an election restarts no wait. */
export class AwaitedNodes {
  #awaySince: ReadonlyMap<NodeId, Instant> = new Map();
  #wait: RunWait | undefined;
  #deadline: Instant | undefined;

  /** The wait for a silent node, as of the leader's last step. */
  get wait(): RunWait | undefined {
    return this.#wait;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Notes since when the nodes of the promises are dead or unknown. */
  observe(state: CohortState | undefined, fleet: KnownFleet, now: Instant): void {
    const awaySince = new Map<NodeId, Instant>();
    for (const { node } of state?.promises.values() ?? [])
      if (!fleet.alive.has(node) && !fleet.suspect.has(node))
        awaySince.set(node, this.#awaySince.get(node) ?? now);
    this.#awaySince = awaySince;
  }

  /** Returns a step in which the awaited nodes do not count as lost. */
  advance(step: LeaderStep): LeaderStep {
    const { state, fleet, now } = step;
    this.observe(state, fleet, now);
    this.#deadline = this.#wait = undefined;
    const awaited = new Set<NodeId>();
    for (const promise of state.status === "active" ? state.promises.values() : []) {
      const since = this.#awaySince.get(promise.node);
      if (since === undefined) continue;
      const node = fleet.dead.get(promise.node) ?? fleet.shutDown?.find(({ id }) => id === promise.node);
      const until = since + graceMs(state, promise, node);
      if (now >= until) continue;
      awaited.add(promise.node);
      this.#deadline = earlier(this.#deadline, until);
      if (node?.shutdown !== undefined) continue;
      const untilMs = Math.round(step.wallMs + until - now);
      this.#wait = { kind: "silence", nodeName: nodeName(fleet, promise.node), untilMs };
    }
    if (awaited.size === 0) return step;
    return { ...step, isLost: (node) => step.isLost(node) && !awaited.has(node) };
  }
}

function graceMs(state: CohortState, promise: PromiseRecord, node: NamedNode | undefined): number {
  if (node?.hasLeft === true || node?.isForgotten === true) return 0;
  if (node?.shutdown !== undefined) return isWorthReboot(state, promise, node) ? maintenanceGraceMs : 0;
  return node?.isOff !== true && isOpenAttempt(state, promise) ? silenceWaitMs : 0;
}

function isWorthReboot(state: CohortState, promise: PromiseRecord, node: NamedNode): boolean {
  if (state.job !== undefined && isLastUnstartedTry(state.job, promise.id)) return true;
  return staysThroughShutdown(node, state.deployment) && isWanted(state, promise);
}

/** A user's update, restart or scale-down ends the wait. */
function isWanted(state: CohortState, promise: PromiseRecord): boolean {
  return isServing(promise) && !isOutdated(state, promise) && isWantedSlot(state, promise.replica);
}

/** Returns whether the promise is an attempt of a job, a run-once replica or a task, whose end is unknown. */
export function isOpenAttempt(state: CohortState, promise: PromiseRecord): boolean {
  const { job, templates } = state;
  if (!isOccupying(promise) || promise.phase === "completed") return false;
  if (job === undefined) {
    const { restart, oneOff, labels = {} } = templates.get(promise.templateHash) ?? {};
    if (taskLabel in labels) return restart !== "always" && isWanted(state, promise);
    // Once it is known to have started, the replica is never replaced. Only `muster run` then needs a verdict.
    const isUndecided = promise.phase === "admitted" || oneOff !== undefined;
    return restart === "never" && isUndecided && isWanted(state, promise);
  }
  // The attempt of a replaced run must stop before the next run starts, unless a user asks for that run.
  return isServing(promise) || activeRuns(job).some(({ number }) => runOf(job, number)?.cause !== "asked");
}
