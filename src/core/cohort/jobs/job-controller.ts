/**
 * The leader's job controller. It proposes runs when they are due, and schedules a replica for each attempt
 * ("try") of the active run.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { pausesRun, type Calendar, type JobSpec } from "../../../model/jobs/job.ts";
import type { RunWait } from "../../../model/jobs/run-wait.ts";
import { activeRuns, type JobState, type Task } from "../../../model/jobs/job-state.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { desiredReplicas } from "../../../model/deployment/replica-count.ts";
import type { Instant } from "../../machine.ts";
import { lossOf } from "../fleet.ts";
import type { Leases } from "../leader/leases.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { PartitionGuard } from "./partition-guard.ts";
import { isOccupying, isServing } from "../state.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import type { DueChange, JobTimeout } from "./commands.ts";
import type { RunTimers } from "./run-timers.ts";
import { isOpen, isPlaceholder, isStuck, isUnstarted, scheduleKey } from "./runs.ts";
import { VotersClock } from "./voters-clock.ts";
import { timeOf, timeoutsOf, type Timeout } from "./timeouts.ts";

/** Longest wait before the time is read again, because wall clocks can be adjusted. */
const clockPollMs = 60_000;
/**
 * If the clocks go back by more than this, the time before the jump is assumed to have been wrong, and the
 * schedule restarts from the new time. After a smaller step back, the job waits, so that no due time runs
 * twice. Debian's cron has the same limit.
 */
const correctionMs = 3 * 3_600_000;

export class JobController {
  readonly clock = new VotersClock();
  readonly guard = new PartitionGuard();
  readonly #calendar: Calendar;
  readonly #timers: RunTimers;
  /** End of each try's backoff. */
  #pauses = new Map<string, Instant>();
  #hasWork = false;
  #deadline: Instant | undefined;

  constructor(calendar: Calendar, timers: RunTimers) {
    this.#timers = timers;
    this.#calendar = calendar;
  }

  /** The reason why the job starts nothing, unless it has nothing to start. */
  get wait(): RunWait | undefined {
    return this.#hasWork ? this.guard.wait : undefined;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  advance(
    step: LeaderStep,
    job: JobState,
    { scheduler, leases }: { readonly scheduler: Scheduler; readonly leases: Leases },
  ): void {
    const { state } = step;
    this.#deadline = undefined;
    this.guard.advance(step);
    const foreign = activeRuns(job).flatMap(({ number, tasks }) =>
      this.guard.isOwnRun(number) ? [] : tasks,
    );
    const dueInMs =
      (state.spec.job?.paused === true ? Infinity : (job.plan?.nextMs ?? Infinity)) - step.wallMs;
    if (this.guard.isHolding && dueInMs > 0 && dueInMs < Infinity)
      this.#deadline = step.now + Math.ceil(dueInMs);
    const isDelayed = (id: PromiseId | undefined): boolean => {
      const promise = id === undefined ? undefined : state.promises.get(id);
      return promise === undefined || step.isLost(promise.node);
    };
    this.#hasWork = dueInMs <= 0 || foreign.some(({ promise }) => isDelayed(promise));
    this.#breakLost(step, leases, new Set(foreign.flatMap(({ promise }) => promise ?? [])));
    const ready = pausesRun(state.spec.job) ? [] : this.#tasksToStart(step, job);
    // The scheduler places one template at a time. The newest comes first, because it may correct the others.
    const templateHash = ready.at(-1)?.templateHash ?? job.work?.templateHash ?? state.templateHash;
    const slots = ready.filter((task) => task.templateHash === templateHash).map(({ slot }) => slot);
    const template = state.templates.get(templateHash) ?? state.spec.template;
    const stuck = activeRuns(job).find(isStuck);
    const guarded = this.guard.guarding(
      step,
      (change) =>
        change.kind === "release" ||
        (change.kind === "too-late" && change.run === stuck?.number) ||
        (change.kind === "due" && change.runMs !== undefined) ||
        (change.kind === "award" &&
          change.awards.some(({ replica }) => foreign.some(({ slot }) => slot === replica))),
    );
    const ofRun = { ...guarded, state: { ...state, templateHash, spec: { ...state.spec, template } } };
    scheduler.advance(ofRun, slots);
    if (stuck !== undefined && !this.guard.isHolding && !guarded.isInFlight("too-late"))
      guarded.propose({ kind: "too-late", run: stuck.number });
    // The node keeps the result of a detached attempt until no other lineage can need it.
    const ended = [...state.promises.values()].filter(
      (one) => one.isDetached && isServing(one) && one.phase === "completed",
    );
    if (ended.length > 0 && !this.guard.isHolding && !guarded.isInFlight("release"))
      guarded.propose({
        kind: "release",
        promises: ended.map(({ id }) => id),
        reason: causeText("attempt-ended"),
      });
    this.#keepTime(guarded, job);
    for (const part of [scheduler, leases, this.clock, this.guard])
      this.#deadline = earlier(this.#deadline, part.deadline());
  }

  /**
   * Breaks the promises of nodes that count as dead (`isLost`), and those that their nodes no longer have. For an
   * exclusive job, a promise is broken only after its lease expires. The other side of a partition may know the
   * results of the `shared` promises.
   */
  #breakLost(plain: LeaderStep, leases: Leases, shared: ReadonlySet<PromiseId>): void {
    const step = this.guard.guarding(
      plain,
      (change) => change.kind === "break" && change.promises.some((id) => shared.has(id)),
    );
    const mayBreak = (id: PromiseId): boolean => !this.guard.isHolding || !shared.has(id);
    const forgotten = leases.advance(step).filter(mayBreak);
    if (step.isInFlight("break")) return;
    const lost = [...step.state.promises.values()].filter(
      (one) => isOccupying(one) && step.isLost(one.node) && !step.isLeased(one.id) && mayBreak(one.id),
    );
    for (const [node, promises] of Map.groupBy(lost, (one) => one.node))
      step.propose({ kind: "break", promises: promises.map(({ id }) => id), ...lossOf(step.fleet, node) });
    if (forgotten.length > 0)
      step.propose({ kind: "break", promises: forgotten, reason: causeText("replica-gone") });
  }

  #tasksToStart(step: LeaderStep, job: JobState) {
    const { state, now } = step;
    const idle = activeRuns(job).flatMap(({ number, templateHash, tasks, mayRunElsewhere }) =>
      tasks
        .filter(({ promise }) => promise === undefined && mayRunElsewhere !== true)
        .map((task) => ({
          ...task,
          number,
          templateHash,
          key: `${number}/${task.completion}/${task.failed}`,
        })),
    );
    this.#pauses = new Map(
      idle.map((task) => [task.key, this.#pauses.get(task.key) ?? pauseEndOf(step, task)]),
    );
    for (const until of this.#pauses.values())
      if (until > now) this.#deadline = earlier(this.#deadline, until);
    const held = [...state.promises.values()].filter(isOccupying);
    // Start nothing while a replica of the previous run is still stopping, in any slot.
    if (held.some(({ stage, phase }) => stage === "releasing" && phase !== "completed")) return [];
    return idle
      .filter(({ number }) => !this.guard.isHolding || this.guard.isOwnRun(number))
      .filter(({ key }) => (this.#pauses.get(key) ?? now) <= now)
      .filter(({ slot }) => !held.some(({ replica }) => replica === slot));
  }

  #keepTime(step: LeaderStep, job: JobState): void {
    const { now, state } = step;
    const { schedule, paused } = state.spec.job ?? {};
    // The first `due` entry only sets the next due time.
    const isHeld = paused === true || (this.guard.isHolding && job.plan !== undefined);
    const settings =
      desiredReplicas(state) > 0 && schedule !== undefined && !isHeld ? state.spec.job : undefined;
    if ((["due", "too-late", "job-timeout"] as const).some(step.isInFlight)) return this.clock.cancel();
    const all = timeoutsOf(state);
    const isOver = (one: Timeout): boolean => this.#timers.dueAt(one) <= now;
    const certain = timeoutEntry(all, isOver);
    if (certain !== undefined) return step.propose(certain);
    for (const one of all)
      for (const at of [this.#timers.mayBeDueAt(one), this.#timers.dueAt(one)])
        if (at > now && at < Infinity) this.#deadline = earlier(this.#deadline, at);
    const doubtful = all.filter((one) => this.#timers.mayBeDueAt(one) <= now && !isOver(one));
    if (settings === undefined && doubtful.length === 0) return this.clock.cancel();
    const nextCheckAt = (): Instant => {
      const { reading } = this.clock;
      if (reading === undefined || (settings && (job.plan === undefined || isInDoubt(job)))) return now;
      const times = doubtful.map(timeOf);
      if (settings)
        times.push(job.plan?.nextMs ?? Infinity, ...startDeadlines(job, settings).map(({ atMs }) => atMs));
      return Math.min(reading.at + clockPollMs, Math.min(...times) - reading.offsetMs);
    };
    if (now >= nextCheckAt() || this.clock.deadline() !== undefined) {
      const nowMs = this.clock.read(step, (job.lastDueMs ?? -Infinity) - correctionMs);
      if (nowMs === undefined) return;
      const change =
        timeoutEntry(all, (one) => isOver(one) || (doubtful.includes(one) && timeOf(one) <= nowMs)) ??
        (settings && this.#due(job, settings, nowMs));
      if (change !== undefined) return step.propose(change);
    }
    this.#deadline = earlier(this.#deadline, Math.max(nextCheckAt(), now + 1));
  }

  #due(job: JobState, settings: JobSpec, nowMs: number): DueChange | undefined {
    const [{ schedule: times, timeZone }, schedule] = [settings, scheduleKey(settings)];
    if (times === undefined || schedule === undefined) return undefined;
    const late = startDeadlines(job, settings).find(({ atMs }) => nowMs >= atMs);
    if (late !== undefined) return { kind: "too-late", run: late.run };
    const { plan, lastDueMs = nowMs } = job;
    const isCorrected = lastDueMs - nowMs > correctionMs;
    const wasMs = plan?.nextMs;
    const isDue = wasMs !== undefined && nowMs >= wasMs;
    if (plan !== undefined && !isDue && !isInDoubt(job) && !(isCorrected && wasMs !== undefined))
      return undefined;
    const fromMs = isCorrected ? nowMs : Math.max(nowMs, lastDueMs);
    const { lastMs, nextMs } = this.#calendar({ schedule: times, timeZone }, fromMs);
    const runMs = isDue ? Math.max(wasMs, lastMs ?? wasMs) : undefined;
    // A clock that returns from 1970 finds all times missed, including the last one that did have a run.
    const hasRun = runMs !== wasMs && job.runs.some((run) => run.dueMs === runMs && !isPlaceholder(run));
    return {
      kind: "due",
      schedule,
      nowMs: fromMs,
      ...omitUndefined({ wasMs, runMs: hasRun ? undefined : runMs, nextMs }),
    };
  }
}

/**
 * Returns the end of a task's backoff, which counts from the release of its failed try in the history. A wrong
 * clock can shorten the backoff, but cannot extend it.
 */
function pauseEndOf({ state, now, wallMs }: LeaderStep, { slot, pauseMs = 0 }: Task): Instant {
  if (pauseMs === 0) return now;
  const failure = state.history.findLast(({ kind, replica }) => kind === "releasing" && replica === slot);
  return now + pauseMs - Math.max(0, wallMs - (failure?.atMs ?? wallMs));
}

/** Returns the entry for a timeout that has passed, if there is one. */
function timeoutEntry(
  timeouts: readonly Timeout[],
  hasPassed: (one: Timeout) => boolean,
): JobTimeout | undefined {
  const nowMs = Math.min(...timeouts.filter(hasPassed).map(timeOf));
  return nowMs === Infinity ? undefined : { kind: "job-timeout", nowMs, isExact: true };
}

/**
 * Returns whether the previous lineage, before a recovery from quorum loss, may already have started the run
 * for the next due time. False for a schedule that is never due.
 */
function isInDoubt(job: JobState): boolean {
  return job.isInDoubt === true && job.plan?.nextMs !== undefined;
}

/** Returns the start deadline of each scheduled run that has not started. */
function startDeadlines(
  job: JobState,
  { startWithinMs }: JobSpec,
): readonly { readonly run: number; readonly atMs: number }[] {
  if (startWithinMs === undefined) return [];
  return job.runs
    .filter((run) => isOpen(run) && run.cause === "schedule" && isUnstarted(job, run))
    .map(({ number, dueMs }) => ({ run: number, atMs: dueMs + startWithinMs + 1 }));
}
