/**
 * Checks a scheduled job's history. Each due time must have a run or an entry that explains why not, and the
 * list must match what the nodes saw. No run starts twice, unless both sides of a partition continued and
 * both runs are listed.
 */
import { isPlaceholder } from "../../src/core/cohort/jobs/runs.ts";
import type { Run } from "../../src/model/jobs/job.ts";

/** A try of a run, as observed on a node. */
export interface StartedTry {
  readonly dueMs: number;
  readonly try: number;
}

export interface JobRecord {
  readonly isExclusive: boolean;
  /** All past due times, computed independently of the product's calendar code. */
  readonly dueTimes: readonly number[];
  /** The runs as `muster runs` gets them. The list must reach back to the first due time. */
  readonly runs: readonly Run[];
  readonly begun: readonly StartedTry[];
}

/** The outcome of a due time. `twice` means that it started on both sides of a partition. */
export type DueTimeOutcome = "once" | "twice" | "unbegun" | "skipped" | "missed";

export function checkDueTimes({ isExclusive, dueTimes, runs, begun }: JobRecord): {
  readonly faults: readonly string[];
  readonly fates: readonly DueTimeOutcome[];
} {
  const faults: string[] = [];
  const fault = (dueMs: number, text: string) => faults.push(`${new Date(dueMs).toISOString()}: ${text}`);
  const fates = dueTimes.map((dueMs): DueTimeOutcome => {
    const listed = runs.filter((run) => run.dueMs <= dueMs && dueMs <= (run.untilMs ?? run.dueMs));
    const real = listed.filter((run) => !isPlaceholder(run));
    const tries = begun.filter((one) => one.dueMs === dueMs);
    const times = Math.max(0, ...tries.map((one) => tries.filter((other) => other.try === one.try).length));
    if (listed.length === 0) fault(dueMs, "not listed as run, skipped or missed");
    if (listed.some((run) => isPlaceholder(run) && (run.reason ?? "") === ""))
      fault(dueMs, "skipped or missed without a reason");
    if (listed.filter((run) => run.isOfOtherSide !== true).length > 1)
      fault(dueMs, "two runs on the same side of a partition");
    // A cohort that loses all voters also loses its last entries, and the next cohort's entry reports that.
    const doubted = listed.some(({ reason }) => reason?.includes("may have run") === true) ? 1 : 0;
    if (isExclusive && times > 1) fault(dueMs, `exclusive, but started ${times} times`);
    else if (times > Math.max(real.length, doubted))
      fault(dueMs, `started ${times} times, listed ${real.length}`);
    // For a run that did not succeed, the start of the last try may be unreported.
    const recordedTries = real.reduce((sum, run) => sum + run.tries + (run.result === "ok" ? 0 : 1), doubted);
    if (times < tries.length && real.length >= times && tries.length > recordedTries)
      fault(dueMs, `${tries.length} tries, listed ${recordedTries}`);
    if (times === 0 && real.some(({ result }) => result === "ok"))
      fault(dueMs, "listed as ok, but never started");
    if (times > 0) return times > 1 ? "twice" : "once";
    if (real.length > 0) return "unbegun";
    return listed.some(({ result }) => result === "skipped") ? "skipped" : "missed";
  });
  for (const dueMs of new Set([...runs, ...begun].map((one) => one.dueMs)))
    if (!dueTimes.includes(dueMs)) fault(dueMs, "a run at a time that was not due");
  return { faults, fates };
}
