/** API views of a job and its runs. */
import { isPlaceholder, isOpen, runWithResult } from "../../../core/cohort/jobs/runs.ts";
import type { NodeId } from "../../../model/ids.ts";
import { jobDefaults, type JobView, type RunsView, type RunView } from "../../../model/jobs/job.ts";
import type { JobState, KeptRun } from "../../../model/jobs/job-state.ts";
import { unmetRun } from "../../../model/jobs/job-problems.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";

type NameOf = (node: NodeId) => string;

function runView({ sealedOutput: _output, ...run }: KeptRun, nameOf: NameOf): RunView {
  return { ...run, nodeNames: run.nodes.map(nameOf) };
}

function nextDueOf({ plan }: JobState): Pick<JobView, "nextDueMs"> {
  return plan?.nextMs === undefined ? {} : { nextDueMs: plan.nextMs };
}

/** Maximum number of finished runs in a deployment's view. */
const recentMax = 5;

export function jobView(job: JobState, spec: DeploymentSpec, nameOf: NameOf): JobView {
  const { schedule, timeZone = jobDefaults.timeZone } = spec.job ?? {};
  const unmet = unmetRun(job.runs);
  const recent = job.runs.filter((run) => !isOpen(run)).slice(-recentMax);
  const [working, waiting] = [runWithResult(job, "working"), runWithResult(job, "waiting")];
  const last = job.runs.findLast((run) => !isOpen(run) && !isPlaceholder(run));
  return {
    ...(schedule === undefined ? {} : { schedule, timeZone }),
    ...nextDueOf(job),
    ...(isStopped(spec) ? { isStopped: true } : {}),
    ...(working === undefined ? {} : { working: runView(working, nameOf) }),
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
