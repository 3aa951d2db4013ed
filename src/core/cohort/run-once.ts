/**
 * Run-once semantics. With `restart: never`, a replica that has finished or may have started is not
 * rescheduled when its node dies, because part of the work may be done. The slot stays occupied until a user
 * restarts the deployment. With `restart: on-failure`, the same applies once the replica has succeeded.
 */
import type { CohortState, PromiseRecord } from "./state.ts";

/**
 * Returns whether the log shows that the replica has finished its work, or may have started and must run only
 * once.
 */
export function isSpent(
  { templates, job }: Pick<CohortState, "templates"> & Partial<Pick<CohortState, "job">>,
  promise: PromiseRecord,
): boolean {
  const { stage, phase, templateHash } = promise;
  // A job handles the replicas of dead nodes itself, as failed attempts of a run.
  if (stage !== "promised" || job !== undefined) return false;
  const restart = templates.get(templateHash)?.restart;
  return restart === "never" ? phase !== "admitted" : restart === "on-failure" && phase === "completed";
}
