/**
 * Tracks the attempts ("tries") of a job's run. A run needs a number of successful completions, and each
 * promise is one attempt at one completion. Log entries about promises do not mention runs, so after each
 * entry the active run is updated from the state of its promises.
 */
import { asCause, causeText, type Cause } from "../../../model/causes/cause.ts";
import { parseCause } from "../../../model/causes/parse.ts";
import type { NodeId } from "../../../model/ids.ts";
import { pauseAfterMs, runVariables } from "../../../model/jobs/job.ts";
import type { Task, ActiveRun } from "../../../model/jobs/job-state.ts";
import type { ContainerReport, InstanceReport, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Draft } from "../log/draft.ts";
import { isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { amendRun, closeRun, jobOf, runWithResult } from "./runs.ts";

/** Maximum number of nodes recorded for a run. The most recent ones are kept. */
const nodesMax = 32;

type TryEnd =
  | { readonly result: "ok" | "refused" }
  | { readonly result: "failed" | "lost"; readonly reason: Cause; readonly isFinal?: true };

/**
 * Updates the active run from its promises. `reports` are the replica status reports in the entry that was
 * just applied.
 */
export function followTries(draft: Draft, reports: readonly InstanceReport[]): void {
  for (const task of jobOf(draft).work?.tasks ?? []) {
    const { work } = jobOf(draft);
    if (work !== undefined) follow(draft, work, task, reports);
  }
}

function follow(draft: Draft, work: ActiveRun, before: Task, reports: readonly InstanceReport[]): void {
  const id = before.promise ?? awardedTo(draft, work, before)?.id;
  if (id === undefined) return;
  const promise = draft.promises.get(id);
  const end = endOf(draft, id);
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
  amendRun(draft, work.number, ({ exitCode: _exitCode, ...run }) => ({
    ...run,
    ...omitUndefined({ exitCode, sealedOutput }),
    ...("reason" in end ? { reason: end.reason } : { completed: run.completed + 1 }),
  }));
  if (!("reason" in end)) return complete(draft, work, slot);
  if (end.isFinal === true || failed + 1 >= work.settings.tries)
    return closeRun(draft, work.number, end.result, end.reason);
  const pause = end.result === "lost" ? {} : { pauseMs: pauseAfterMs(failed + 1) };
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
        one.templateHash === work.templateHash &&
        (base.job === undefined || !base.promises.has(one.id)),
    );
}

/**
 * Returns how the attempt ended, or undefined while it is active. An award that the node never acknowledged
 * counts as a lost attempt, because its replica may have started.
 */
function endOf({ promises, history }: Draft, id: string): TryEnd | undefined {
  const promise = promises.get(id);
  if (promise === undefined || !isServing(promise)) {
    const line = history.findLast((one) => one.promise === id);
    if (line?.kind === "refused") return { result: "refused" };
    return { result: "lost", reason: causeText("partly-run", { cause: line && asCause(line.cause) }) };
  }
  const { phase, containers, message } = promise;
  const wrong = containers.find(({ needsChange }) => needsChange === true);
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
function hasSucceeded({ exitCode, lastEnd }: ContainerReport): boolean {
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

function complete(draft: Draft, work: ActiveRun, slot: number): void {
  const { nextCompletion: completion, settings, number } = work;
  if (completion < settings.completions) {
    draft.job = { ...jobOf(draft), work: { ...work, nextCompletion: completion + 1 } };
    putTask(draft, slot, { slot, completion, failed: 0 });
  } else if (work.tasks.length === 1) closeRun(draft, number, "ok");
  else putTask(draft, slot, undefined);
}

function putTask(draft: Draft, slot: number, task: Task | undefined): void {
  const job = jobOf(draft);
  if (job.work === undefined) return;
  const tasks = job.work.tasks.flatMap((one) => (one.slot === slot ? (task ?? []) : one));
  draft.job = { ...job, work: { ...job.work, tasks } };
}

/**
 * Returns the fields that a job adds to an award: the run's details, and a template with the run's
 * environment variables and `restart: never`. The node never restarts an attempt, because the leader
 * schedules retries.
 */
export function termsOfTry(
  { job }: Pick<CohortState, "job">,
  { id }: PromiseRecord,
  template: ReplicaTemplate,
): Partial<Pick<PromiseTerms, "run" | "template">> {
  const task = job?.work?.tasks.find(({ promise }) => promise === id);
  const working = job === undefined ? undefined : runWithResult(job, "working");
  if (task === undefined || working === undefined) return {};
  const timeLimitMs = job?.work?.settings.timeLimitMs;
  const run = {
    number: working.number,
    dueMs: working.dueMs,
    completion: task.completion,
    try: task.failed + 1,
    ...omitUndefined({ timeLimitMs }),
  };
  const withRunVariables = (one: ContainerTemplate): ContainerTemplate => ({
    ...one,
    env: { ...one.env, ...runVariables(run) },
  });
  const { initContainers, containers } = template;
  return {
    run,
    template: {
      ...template,
      restart: "never",
      initContainers: initContainers.map(withRunVariables),
      containers: containers.map(withRunVariables),
    },
  };
}
