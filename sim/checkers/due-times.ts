/**
 * Checks the run history of a scheduled job against the containers that the simulated nodes started. Each due
 * time must be listed as run, or as skipped or missed with a reason. A run may start twice only if both sides
 * of a partition started it, and the history must then list both.
 */
import { isCause } from "../../src/model/causes/parse.ts";
import { isPlaceholder } from "../../src/core/cohort/jobs/runs.ts";
import { mergedRunsKept, type Run } from "../../src/model/jobs/job.ts";
import { isExempt } from "./exemptions.ts";

/** One attempt of a job run, as observed on a node. */
export interface StartedTry {
  readonly dueMs: number;
  readonly try: number;
}

export interface JobRecord {
  readonly isExclusive: boolean;
  /** All past due times, computed independently of the product's calendar code. */
  readonly dueTimes: readonly number[];
  /** The run history as `muster runs` receives it. The list must reach back to the first due time. */
  readonly runs: readonly Run[];
  readonly begun: readonly StartedTry[];
}

/**
 * The outcome of a due time. `twice` means that the run started on both sides of a partition. `unbegun` means
 * that the run is listed but no container started.
 */
export type DueTimeOutcome = "once" | "twice" | "unbegun" | "skipped" | "missed";

export function checkDueTimes({ isExclusive, dueTimes, runs, begun }: JobRecord): {
  readonly faults: readonly string[];
  readonly fates: readonly DueTimeOutcome[];
} {
  const faults: string[] = [];
  const fault = (dueMs: number, text: string) => faults.push(`${new Date(dueMs).toISOString()}: ${text}`);
  // A full list has dropped the oldest runs of other sides.
  const merged = runs.filter((run) => run.isOfOtherSide === true).map(({ dueMs }) => dueMs);
  const trimmedUntilMs = merged.length < mergedRunsKept ? -Infinity : Math.min(...merged);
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
    // If all voters are lost, the latest log entries are lost too. The recovered cohort then lists the due
    // time as "may have run", which accounts for one start.
    const doubted = listed.some(({ reason }) => isCause(reason, "may-have-run", "partly-run")) ? 1 : 0;
    const isComplete = dueMs > trimmedUntilMs;
    if (isExclusive && times > 1) fault(dueMs, `exclusive, but started ${times} times`);
    else if (isComplete && times > Math.max(real.length, doubted))
      fault(dueMs, `started ${times} times, listed ${real.length}`);
    // A run that did not succeed may have one more attempt than is listed, because the node may not have
    // reported the last start.
    const recordedTries = real.reduce((sum, run) => sum + run.tries + (run.result === "ok" ? 0 : 1), doubted);
    if (isComplete && times < tries.length && real.length >= times && tries.length > recordedTries)
      fault(dueMs, `${tries.length} tries, listed ${recordedTries}`);
    if (times === 0 && real.some(({ result }) => result === "ok"))
      fault(dueMs, "listed as ok, but never started");
    if (times > 0) return isExempt("run on both sides of a partition", times > 1) ? "twice" : "once";
    if (real.length > 0) return "unbegun";
    return listed.some(({ result }) => result === "skipped") ? "skipped" : "missed";
  });
  for (const dueMs of new Set([...runs, ...begun].map((one) => one.dueMs)))
    if (!dueTimes.includes(dueMs)) fault(dueMs, "a run at a time that was not due");
  return { faults, fates };
}
