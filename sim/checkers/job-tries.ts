/**
 * Checks the run of a job with `tries: 1` against the containers that the simulated nodes started. Valid if only
 * planned operations took place, so that every node was reachable or had announced its absence.
 */
import type { Run } from "../../src/model/jobs/job.ts";

export interface ObservedTries {
  readonly starts: number;
  /** The containers that exited with code 0 by themselves. */
  readonly successes: number;
}

export function checkSingleTry(
  { result, tries, reason = "" }: Pick<Run, "result" | "tries" | "reason">,
  { starts, successes }: ObservedTries,
): readonly string[] {
  const run = `the run is ${result} after ${tries} tries (${reason})`;
  const faults: string[] = [];
  if (starts === 0) faults.push(`no container started, and ${run}`);
  if (starts > 1) faults.push(`${starts} containers started, and ${run}`);
  if (starts === 1 && tries !== 1) faults.push(`one container started, but ${run}`);
  if (successes > 0 !== (result === "ok")) faults.push(`${successes} containers succeeded, but ${run}`);
  return faults;
}
