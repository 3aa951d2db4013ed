/**
 * Reports the progress of a volume move to the cohorts of the affected deployments, as an entry in their Raft
 * logs.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { WriteOptions } from "../../api/writes.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import type { DataMove } from "../../core/cohort/scheduling/data-moves.ts";
import { joined } from "../../format/counting.ts";
import { byField } from "../../model/cohort/event.ts";
import type { Move } from "../../model/storage/volume-move.ts";
import type { Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";

export interface NotifyCohortsPorts {
  readonly view: FleetView;
  readonly change: (
    key: DeploymentKey,
    options: WriteOptions,
    change: UserChange,
  ) => Promise<Outcome<unknown, Problem>>;
}

/**
 * Sends a stage of the move to every cohort involved, and rejects with ProblemError if a cohort did not
 * record the stage. Sending a stage again is harmless. Deleted deployments are skipped.
 */
export async function notifyCohorts(
  { view, change }: NotifyCohortsPorts,
  { id, from, to, by, cargo: moveSet }: Move,
  stage: DataMove["stage"],
  reason?: string,
): Promise<void> {
  const [source, target] = [nodeNameOf(view, from), nodeNameOf(view, to)];
  const what = {
    moving: `is being copied from ${source} to ${target}`,
    moved: `moved from ${source} to ${target}`,
    stayed: `stays on ${source} and was not moved to ${target}: ${reason}`,
  }[stage];
  const outcomes = moveSet.parties.map(({ slots, ...key }) => {
    const cause = `the data of ${slots.length === 1 ? "replica" : "replicas"} ${joined(slots.map(String))} ${what}`;
    const options = { requestId: `move/${id}/${stage}`, ...byField(by) };
    return change(key, options, { kind: "move", stage, from, to, slots, cause: cause.slice(0, 1_000) });
  });
  for (const outcome of await Promise.all(outcomes))
    if (!outcome.ok && outcome.error.code !== "not-found" && outcome.error.code !== "conflict")
      throw new ProblemError(outcome.error);
}
