/** The `deadline` of a job's active runs, and the expiry of its finished ones. */
import { causeText } from "../../../model/causes/cause.ts";
import { activeRuns } from "../../../model/jobs/job-state.ts";
import { note, type Draft } from "../log/draft.ts";
import { beginDeletion } from "../log/spec-change.ts";
import type { CohortState } from "../state.ts";
import { waitingUpdate } from "../versions/held-update.ts";
import { runOfTemplate } from "./progress.ts";
import { closeRun, expireRun, isOpen } from "./runs.ts";

interface Timeout {
  readonly atMs: number;
  readonly apply: (draft: Draft) => void;
}

export function timeoutsOf(state: CohortState): readonly Timeout[] {
  if (state.status !== "active") return [];
  const deadlines = activeRuns(state.job).flatMap(({ number, sinceMs, settings: { deadlineMs } }) => {
    if (sinceMs === undefined || deadlineMs === undefined) return [];
    const cause = causeText("run-deadline", { seconds: deadlineMs / 1_000 });
    return { atMs: sinceMs + deadlineMs, apply: (draft: Draft) => closeRun(draft, number, "failed", cause) };
  });
  return [...deadlines, ...expiriesOf(state)];
}

function expiriesOf(state: CohortState): readonly Timeout[] {
  const { job, spec, templateHash } = state;
  const { expireAfterMs, schedule } = spec.job ?? {};
  if (job === undefined || expireAfterMs === undefined) return [];
  if (schedule !== undefined)
    return job.runs.flatMap(({ number, endedMs, isExpired, isOfOtherSide }) =>
      endedMs === undefined || isExpired || isOfOtherSide
        ? []
        : { atMs: endedMs + expireAfterMs, apply: (draft: Draft) => expireRun(draft, number) },
    );
  // A job that was stopped in its run has no `servedHash`, and runs again when it is started.
  const isFinished = job.servedHash === templateHash && !job.runs.some(isOpen) && !waitingUpdate(state);
  const { endedMs, result } = runOfTemplate(job, templateHash) ?? {};
  // The outcome of a release comes from its deployments, so a failure must stay visible.
  if (spec.application !== undefined && result !== "ok") return [];
  return isFinished && endedMs !== undefined ? [{ atMs: endedMs + expireAfterMs, apply: deleteJob }] : [];
}

function deleteJob(draft: Draft): void {
  beginDeletion(draft);
  note(draft, { kind: "deleted", cause: causeText("job-expired") });
}

export function applyTimeouts(draft: Draft, nowMs: number): void {
  for (const { atMs, apply } of timeoutsOf(draft.base)) if (atMs <= nowMs) apply(draft);
}
