/** The `deadline` of a job's active runs, and the expiry of its finished ones. */
import { causeText } from "../../../model/causes/cause.ts";
import { activeRuns } from "../../../model/jobs/job-state.ts";
import { note, type Draft } from "../log/draft.ts";
import { beginDeletion } from "../log/spec-change.ts";
import type { CohortState } from "../state.ts";
import { waitingUpdate } from "../versions/held-update.ts";
import type { JobTimeout } from "./commands.ts";
import { runOfTemplate } from "./progress.ts";
import { closeRun, expireRun, isOpen } from "./runs.ts";

/** The start or the end of a run. `atMs` is on the clock of the leader at that time. */
export interface RunMoment {
  readonly kind: "start" | "end";
  readonly run: number;
  readonly atMs: number;
}

export interface Timeout {
  readonly from: RunMoment;
  readonly afterMs: number;
  readonly apply: (draft: Draft) => void;
}

/** Returns the time by which a log entry names the timeout. */
export function timeOf({ from, afterMs }: Timeout): number {
  return from.atMs + afterMs;
}

export function timeoutsOf(state: CohortState): readonly Timeout[] {
  if (state.status !== "active") return [];
  const deadlines = activeRuns(state.job).flatMap(({ number, sinceMs, settings: { deadlineMs } }) => {
    if (sinceMs === undefined || deadlineMs === undefined) return [];
    const cause = causeText("run-deadline", { seconds: deadlineMs / 1_000 });
    const from = { kind: "start", run: number, atMs: sinceMs } as const;
    return { from, afterMs: deadlineMs, apply: (draft: Draft) => closeRun(draft, number, "failed", cause) };
  });
  return [...deadlines, ...expiriesOf(state)];
}

function expiriesOf(state: CohortState): readonly Timeout[] {
  const { job, spec, templateHash } = state;
  const { expireAfterMs, schedule } = spec.job ?? {};
  if (job === undefined || expireAfterMs === undefined) return [];
  const after = (run: number, atMs: number, apply: Timeout["apply"]): readonly Timeout[] => [
    { from: { kind: "end", run, atMs }, afterMs: expireAfterMs, apply },
  ];
  if (schedule !== undefined)
    return job.runs.flatMap(({ number, endedMs, isExpired, isOfOtherSide }) =>
      endedMs === undefined || isExpired || isOfOtherSide
        ? []
        : after(number, endedMs, (draft) => expireRun(draft, number)),
    );
  // A job that was stopped in its run has no `servedHash`, and runs again when it is started.
  const isFinished = job.servedHash === templateHash && !job.runs.some(isOpen) && !waitingUpdate(state);
  const { number = 0, endedMs, result } = runOfTemplate(job, templateHash) ?? {};
  // The outcome of a release comes from its deployments, so a failure must stay visible.
  if (spec.application !== undefined && result !== "ok") return [];
  return isFinished && endedMs !== undefined ? after(number, endedMs, deleteJob) : [];
}

function deleteJob(draft: Draft): void {
  beginDeletion(draft);
  note(draft, { kind: "deleted", cause: causeText("job-expired") });
}

export function applyTimeouts(draft: Draft, { nowMs, isExact }: JobTimeout): void {
  for (const timeout of timeoutsOf(draft.base))
    if (isExact ? timeOf(timeout) === nowMs : timeOf(timeout) <= nowMs) timeout.apply(draft);
}
