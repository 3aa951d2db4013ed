/**
 * The state that a cohort keeps for its job. The state is plain data, which snapshots, cohort records and
 * lineage merges carry unchanged.
 */
import type { PromiseId } from "../ids.ts";
import type { JobSpec, Run } from "./job.ts";

export interface KeptRun extends Run {
  /** The tail of the run's output, sealed like a secret file. */
  readonly sealedOutput?: string;
}

/** One of the `completions` that a run needs. A task exists until its completion has succeeded. */
export interface Task {
  readonly slot: number;
  readonly completion: number;
  /** The number of failed tries. */
  readonly failed: number;
  /** The promise of the current try. */
  readonly promise?: PromiseId;
  /** Whether the current try has started and has been added to `Run.tries`. */
  readonly isBegun?: true;
  /** The delay before the next try. */
  readonly pauseMs?: number;
}

/** An active run. A run keeps its template and, without `updateRun`, its settings. */
export interface ActiveRun {
  readonly number: number;
  readonly settings: JobSpec;
  readonly templateHash: string;
  readonly nextCompletion: number;
  readonly tasks: readonly Task[];
  /** The time from which `deadline` counts. Absent while the run is paused, or can have no deadline. */
  readonly sinceMs?: number;
  /** The lineage before a recovery may have started more attempts, so the run starts none (rule J12). */
  readonly mayRunElsewhere?: true;
}

export interface JobState {
  /** Incremented for each change that is sent to the directory nodes. */
  readonly revision: number;
  readonly nextNumber: number;
  /** Oldest first. */
  readonly runs: readonly KeptRun[];
  /** The newest active run. */
  readonly work?: ActiveRun;
  /** With `concurrentRuns`, the other active runs, oldest first. */
  readonly earlier?: readonly ActiveRun[];
  /** Set from a pause of the schedule until the next `due` entry, which then reports no time as missed. */
  readonly wasPaused?: true;
  /**
   * The template hash for which a run has already been triggered, so that declaring the same template again
   * starts no new run.
   */
  readonly servedHash?: string;
  /**
   * The next due time of `schedule`. `plan` is absent until a leader has computed it. If `nextMs` is absent,
   * the schedule never fires.
   */
  readonly plan?: { readonly schedule: string; readonly nextMs?: number };
  /**
   * The latest due time that has been handled, either by a run or by a record that it was skipped or missed.
   */
  readonly lastDueMs?: number;
  /**
   * Set after recovery from quorum loss, when the previous lineage may already have started the due run. The
   * first `due` log entry clears the flag: that entry's timestamp shows which due times may already have been
   * handled (invariant J3 in docs/internals/protocols/jobs.md).
   */
  readonly isInDoubt?: true;
  /** For a recovered cohort: runs with a number below this value were inherited from the previous lineage. */
  readonly sharedBelow?: number;
}

export const noRuns: JobState = { revision: 0, nextNumber: 1, runs: [] };

/** Returns the state without run output, for nodes outside the cohort. */
export function withoutOutput(job: JobState): JobState {
  return { ...job, runs: job.runs.map(({ sealedOutput: _output, ...run }) => run) };
}

/** Returns the active runs, oldest first. */
export function activeRuns(job: JobState | undefined): readonly ActiveRun[] {
  return job?.work === undefined ? [] : [...(job.earlier ?? []), job.work];
}

export function activeTasks(job: JobState): readonly Task[] {
  return activeRuns(job).flatMap(({ tasks }) => tasks);
}
