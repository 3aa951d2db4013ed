/**
 * Reports the progress of a volume move to the cohorts of the affected deployments, as an entry in their Raft
 * logs.
 */
import { causeText, truncateCause } from "../../model/causes/cause.ts";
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
  const fields = { from: nodeNameOf(view, from), to: nodeNameOf(view, to), error: `${reason}` };
  const code = ({ moving: "move-started", moved: "move-finished", stayed: "move-failed" } as const)[stage];
  const outcomes = moveSet.parties.map(({ slots, ...key }) => {
    const replicas = `${slots.length === 1 ? "replica" : "replicas"} ${joined(slots.map(String))}`;
    const cause = truncateCause(causeText(code, { ...fields, replicas }), 1_000);
    const options = { requestId: `move/${id}/${stage}`, ...byField(by) };
    return change(key, options, { kind: "move", stage, from, to, slots, cause });
  });
  for (const outcome of await Promise.all(outcomes))
    if (!outcome.ok && outcome.error.code !== "not-found" && outcome.error.code !== "conflict")
      throw new ProblemError(outcome.error);
}
