/**
 * Tracks the attempts ("tries") of a job's run. A run needs a number of successful completions, and each
 * promise is one attempt at one completion. Log entries about promises do not mention runs, so after each
 * entry the active run is updated from the state of its promises.
 */
import { asCause, causeText, type Cause } from "../../../model/causes/cause.ts";
import { parseCause } from "../../../model/causes/parse.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { pauseAfterMs, pausesRun, runVariables } from "../../../model/jobs/job.ts";
import { activeRuns, type Task, type ActiveRun, type JobState } from "../../../model/jobs/job-state.ts";
import type { ContainerReport, InstanceReport, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Draft } from "../log/draft.ts";
import { isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { amendActiveRun, amendRun, closeRun, jobOf, runOf, settingsOf } from "./runs.ts";
import { defaultHostname } from "../../../model/deployment/dns-label.ts";

/** Maximum number of nodes recorded for a run. The most recent ones are kept. */
export const nodesMax = 32;

type TryEnd =
  | { readonly result: "ok" | "refused" }
  | { readonly result: "failed" | "lost"; readonly reason: Cause; readonly isFinal?: true };

/**
 * Updates the active run from its promises. `reports` are the replica status reports in the entry that was
 * just applied.
 */
export function followTries(draft: Draft, reports: readonly InstanceReport[]): void {
  for (const { number, tasks } of activeRuns(draft.job))
    for (const task of tasks) {
      const work = activeRuns(draft.job).find((one) => one.number === number);
      if (work !== undefined) follow(draft, work, task, reports);
    }
  for (const work of activeRuns(draft.job)) judgeRun(draft, work);
}

/** Ends a run that has reached `failureLimit`, or whose queue is empty. */
function judgeRun(draft: Draft, work: ActiveRun): void {
  const { number, settings, tasks } = work;
  const { completed = 0, reason } = runOf(jobOf(draft), number) ?? {};
  const live = tasks.flatMap(({ promise = "" }) => draft.promises.get(promise) ?? []);
  const restarted = settings.retryInPlace ? live.flatMap(({ containers }) => containers) : [];
  const restarts = restarted.reduce((sum, one) => sum + one.restarts, 0);
  if (failuresOf(jobOf(draft), work) + restarts >= (settings.failureLimit ?? Infinity)) {
    const cause = reason === undefined ? restarted.find((one) => one.restarts > 0)?.lastEnd : asCause(reason);
    return closeRun(draft, number, "failed", cause);
  }
  if (settings.completionMode !== "queue" || completed === 0) return;
  if (live.length === 0) return closeRun(draft, number, "ok");
  for (const { slot, promise } of tasks) if (promise === undefined) putTask(draft, slot, undefined);
}

function failuresOf(job: JobState, { number, tasks }: ActiveRun): number {
  const { tries = 0, completed = 0 } = runOf(job, number) ?? {};
  return tries - completed - tasks.filter(({ isBegun }) => isBegun).length;
}

/** Returns whether the promise is a try that is not known to have started, and that no further try would follow. */
export function isLastUnstartedTry(job: JobState, id: PromiseId): boolean {
  return activeRuns(job).some((work) => {
    const { tries, failureLimit = Infinity } = work.settings;
    const task = work.tasks.find(({ promise, isBegun }) => promise === id && isBegun !== true);
    return task !== undefined && (task.failed + 1 >= tries || failuresOf(job, work) + 1 >= failureLimit);
  });
}

/** Applies `paused` and `updateRun` to the run of a job without a schedule. */
export function followSettings(draft: Draft, work: ActiveRun): void {
  const wanted = settingsOf(draft);
  if (pausesRun(wanted)) {
    // An attempt that the pause stops has not failed.
    const stopped = work.tasks.filter(({ isBegun }) => isBegun).length;
    amendRun(draft, work.number, (run) => ({ ...run, tries: run.tries - stopped }));
    const tasks = work.tasks.map(({ slot, completion, failed }) => ({ slot, completion, failed }));
    return amendActiveRun(draft, work.number, ({ sinceMs: _sinceMs, ...rest }) => ({ ...rest, tasks }));
  }
  if (pausesRun(draft.base.spec.job))
    amendActiveRun(draft, work.number, (one) => ({ ...one, sinceMs: draft.atMs }));
  if (!work.settings.updateRun || !wanted.updateRun || wanted === draft.base.spec.job) return;
  const { failureLimit: _limit, deadlineMs: _deadline, ...kept } = work.settings;
  const { parallel, tries, failureLimit, deadlineMs } = wanted;
  const settings = { ...kept, parallel, tries, ...omitUndefined({ failureLimit, deadlineMs }) };
  const tasks = [...work.tasks];
  let { nextCompletion } = work;
  // A quota counts the spec's replicas, so the run may not grow beyond them.
  const room = Math.min(parallel, wanted.completions);
  for (let slot = 0; tasks.length < room && nextCompletion < settings.completions; slot++)
    if (!tasks.some((one) => one.slot === slot))
      tasks.push({ slot, completion: nextCompletion++, failed: 0 });
  amendActiveRun(draft, work.number, (one) => ({ ...one, settings, tasks, nextCompletion }));
}

function follow(draft: Draft, work: ActiveRun, before: Task, reports: readonly InstanceReport[]): void {
  const id = before.promise ?? awardedTo(draft, work, before)?.id;
  if (id === undefined) return;
  const promise = draft.promises.get(id);
  const end = endOf(draft, id, work);
  const { slot, completion, failed } = before;
  if (end?.result === "refused") return putTask(draft, slot, { slot, completion, failed });
  const hasBegun = end !== undefined || promise?.phase === "running";
  if (hasBegun && before.isBegun !== true)
    countTry(draft, work, (promise ?? draft.base.promises.get(id))?.node);
  if (end === undefined) {
    const isBegun = hasBegun || before.isBegun === true;
    return putTask(draft, slot, { slot, completion, failed, promise: id, ...(isBegun ? { isBegun } : {}) });
  }
  const sealedOutput = reports.find((report) => report.promise === id)?.sealedOutput;
  const exitCode = end.result === "lost" ? undefined : promise?.exitCode;
  const { tries, retryInPlace, backoffMs, completionMode, failedCompletions = 0 } = work.settings;
  const restarts = retryInPlace && promise?.restarts;
  amendRun(draft, work.number, ({ exitCode: _exitCode, ...run }) => ({
    ...run,
    ...omitUndefined({ exitCode, sealedOutput, restarts }),
    ...("reason" in end ? { reason: end.reason } : { completed: run.completed + 1 }),
  }));
  if (!("reason" in end)) return complete(draft, work, slot);
  const isQueueEmpty = completionMode === "queue" && completedBy(draft, work) > 0;
  const isExhausted = failed + (restarts ?? 0) + 1 >= tries && !isQueueEmpty;
  if (isExhausted && work.nextCompletion - work.tasks.length - completedBy(draft, work) < failedCompletions)
    return complete(draft, work, slot);
  if (end.isFinal === true || isExhausted) return closeRun(draft, work.number, end.result, end.reason);
  const pause = end.result === "lost" ? {} : { pauseMs: pauseAfterMs(failed + 1, backoffMs) };
  putTask(draft, slot, { slot, completion, failed: failed + 1, ...pause });
}

/**
 * Returns the promise for this task, which is normally a new award. If a service has just become a job, the
 * promise may be one of the service's replicas, whose work need not be repeated.
 */
function awardedTo({ promises, base }: Draft, work: ActiveRun, { slot }: Task): PromiseRecord | undefined {
  return promises
    .values()
    .find(
      (one) =>
        one.replica === slot &&
        isServing(one) &&
        one.isDetached !== true &&
        one.templateHash === work.templateHash &&
        (base.job === undefined || !base.promises.has(one.id)),
    );
}

/**
 * Returns how the attempt ended, or undefined while it is active. An award that the node never acknowledged
 * counts as a lost attempt, because its replica may have started.
 */
function endOf({ promises, history }: Draft, id: string, { settings }: ActiveRun): TryEnd | undefined {
  const promise = promises.get(id);
  if (promise === undefined || !isServing(promise)) {
    const line = history.findLast((one) => one.promise === id);
    if (line?.kind === "refused") return { result: "refused" };
    return { result: "lost", reason: causeText("partly-run", { cause: line && asCause(line.cause) }) };
  }
  const { phase, containers, message } = promise;
  const wrong = containers.find(
    (one) => one.needsChange === true && !(settings.waitForImage && one.imageDigest === undefined),
  );
  if (wrong !== undefined)
    return { result: "failed", reason: wrong.message ?? causeText("attempt-cannot-start"), isFinal: true };
  if (phase !== "completed") return undefined;
  const bad = containers.find((one) => !hasSucceeded(one));
  if (bad === undefined) return { result: "ok" };
  const reason = bad.lastEnd ?? message ?? causeText("has-exited");
  if (bad.exitCode === undefined)
    return { result: "lost", reason: causeText("partly-run", { cause: reason }) };
  return {
    result: "failed",
    reason: containers.length === 1 ? reason : causeText("named", { name: bad.name, cause: reason }),
  };
}

/**
 * Returns whether the container succeeded. A container that the agent stopped counts as failed even with exit
 * code 0, unless it is a sidecar.
 */
export function hasSucceeded({ exitCode, lastEnd }: ContainerReport): boolean {
  if (exitCode !== 0 || lastEnd === undefined) return exitCode === 0;
  const end = parseCause(lastEnd);
  return end.code === "exited" ? end.fields.code === "0" : end.code === "sidecar-stopped";
}

function countTry(draft: Draft, { number }: ActiveRun, node: NodeId | undefined): void {
  amendRun(draft, number, (run) => ({
    ...run,
    tries: run.tries + 1,
    begunMs: run.begunMs ?? draft.atMs,
    nodes:
      node === undefined ? run.nodes : [...run.nodes.filter((one) => one !== node), node].slice(-nodesMax),
  }));
}

function completedBy(draft: Draft, { number }: ActiveRun): number {
  return runOf(jobOf(draft), number)?.completed ?? 0;
}

/** Gives the slot the next completion, or ends the run after its last one. */
function complete(draft: Draft, work: ActiveRun, slot: number): void {
  const { nextCompletion: completion, settings, number } = work;
  const count = settings.completions - completedBy(draft, work);
  if (completion < settings.completions && work.tasks.length <= settings.parallel) {
    amendActiveRun(draft, number, (one) => ({ ...one, nextCompletion: completion + 1 }));
    putTask(draft, slot, { slot, completion, failed: 0 });
  } else if (work.tasks.length > 1) putTask(draft, slot, undefined);
  else if (settings.failedCompletions === undefined || count === 0) closeRun(draft, number, "ok");
  else closeRun(draft, number, "failed", causeText("completions-failed", { count }));
}

function putTask(draft: Draft, slot: number, task: Task | undefined): void {
  for (const work of activeRuns(draft.job)) {
    const tasks = work.tasks.flatMap((one) => (one.slot === slot ? (task ?? []) : one));
    amendActiveRun(draft, work.number, () => ({ ...work, tasks }));
  }
}

/**
 * Returns the fields that a job adds to an award: the run's details, and a template with the run's
 * environment variables and restart policy. Without `retryInPlace`, the leader schedules all retries.
 */
export function termsOfTry(
  { job, spec }: Pick<CohortState, "job" | "spec">,
  { id }: PromiseRecord,
  template: ReplicaTemplate,
): Partial<Pick<PromiseTerms, "run" | "template">> {
  const work = activeRuns(job).find(({ tasks }) => tasks.some(({ promise }) => promise === id));
  const task = work?.tasks.find(({ promise }) => promise === id);
  const working = job && runOf(job, work?.number);
  if (work === undefined || task === undefined || working === undefined) return {};
  const { timeLimitMs, retryInPlace, backoffMs, tries, completionMode } = work.settings;
  const restartLimit = retryInPlace ? tries - task.failed - 1 : 0;
  const isIndexed = completionMode === "indexed" && template.networkMode !== "host";
  const run = {
    number: working.number,
    dueMs: working.dueMs,
    completion: task.completion,
    try: task.failed + 1,
    ...omitUndefined({ timeLimitMs, backoffMs }),
  };
  const withRunVariables = (one: ContainerTemplate): ContainerTemplate => ({
    ...one,
    env: { ...one.env, ...runVariables(run) },
  });
  const { initContainers, containers } = template;
  return {
    run,
    template: {
      ...(isIndexed && { hostname: defaultHostname(spec.name, task.completion) }),
      ...template,
      ...(restartLimit > 0 ? { restart: "on-failure", restartLimit } : { restart: "never" }),
      initContainers: initContainers.map(withRunVariables),
      containers: containers.map(withRunVariables),
    },
  };
}
