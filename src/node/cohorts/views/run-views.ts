/** API views of a job and its runs. */
import { isPlaceholder, isOpen, runOf, runWithResult } from "../../../core/cohort/jobs/runs.ts";
import type { NodeId } from "../../../model/ids.ts";
import { jobDefaults, type JobView, type RunsView, type RunView } from "../../../model/jobs/job.ts";
import { activeRuns, type JobState, type KeptRun } from "../../../model/jobs/job-state.ts";
import { hasFailed, unmetRun } from "../../../model/jobs/job-problems.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";

type NameOf = (node: NodeId) => string;

function runView({ sealedOutput: _output, ...run }: KeptRun, nameOf: NameOf): RunView {
  return { ...run, nodeNames: run.nodes.map(nameOf) };
}

function nextDueOf({ plan }: JobState): Pick<JobView, "nextDueMs"> {
  return plan?.nextMs === undefined ? {} : { nextDueMs: plan.nextMs };
}

/** Maximum number of finished runs in a deployment's view, besides the last success and failure. */
const recentMax = 5;

export function jobView(job: JobState, spec: DeploymentSpec, nameOf: NameOf): JobView {
  const { schedule, timeZone = jobDefaults.timeZone } = spec.job ?? {};
  const unmet = unmetRun(job.runs);
  const notable = [job.runs.findLast(({ result }) => result === "ok"), job.runs.findLast(hasFailed)];
  const recent = job.runs
    .filter((run) => !isOpen(run))
    .filter((run, at, all) => at >= all.length - recentMax || notable.includes(run));
  const [working, ...earlier] = activeRuns(job)
    .toReversed()
    .flatMap((work) => {
      const run = runOf(job, work.number);
      const tasks = work.tasks.map(({ slot, completion, failed }) => ({ slot, completion, failed }));
      return run === undefined ? [] : { ...runView(run, nameOf), tasks };
    });
  const waiting = runWithResult(job, "waiting");
  const last = job.runs.findLast((run) => !isOpen(run) && !isPlaceholder(run));
  return {
    ...(schedule === undefined ? {} : { schedule, timeZone }),
    ...(spec.job?.paused === true ? { isPaused: true } : nextDueOf(job)),
    ...(isStopped(spec) ? { isStopped: true } : {}),
    ...(working === undefined ? {} : { working }),
    ...(earlier.length === 0 ? {} : { earlier }),
    ...(waiting === undefined ? {} : { waiting: runView(waiting, nameOf) }),
    ...(last === undefined ? {} : { last: runView(last, nameOf) }),
    ...(unmet === undefined ? {} : { unmet: runView(unmet, nameOf) }),
    recent: recent.toReversed().map((run) => runView(run, nameOf)),
  };
}

export function runsView(
  job: JobState,
  nameOf: NameOf,
  open: (sealed: string) => string | undefined,
): RunsView {
  const runs = job.runs
    .toSorted((a, b) => b.number - a.number)
    .map((run) => {
      const output = run.sealedOutput === undefined ? "" : (open(run.sealedOutput) ?? "");
      return { ...runView(run, nameOf), ...(output === "" ? {} : { output }) };
    });
  return { ...nextDueOf(job), runs };
}
