/** The leader's checks of a request before it is logged. Unlike a refusal in the log, these may change in any release. */
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { splitProblem } from "../../../model/storage/split-volumes.ts";
import type { UserChange } from "../log/commands.ts";
import type { KnownFleet } from "../fleet.ts";
import { writerDeletionProblem } from "../scheduling/single-writers.ts";
import type { CohortState } from "../state.ts";
import { formerVersion } from "../versions/apply-rollout.ts";
import { waitingUpdate } from "../versions/held-update.ts";
import { returnProblem } from "../versions/return-checks.ts";
import { isReturn } from "../versions/versions.ts";

export function changeProblem(
  state: CohortState,
  change: UserChange,
  fleet: KnownFleet,
): Problem | undefined {
  if (state.status !== "active") return undefined;
  if (change.kind === "delete") return writerDeletionProblem(state, fleet);
  const held = waitingUpdate(state);
  if (change.kind === "scale") {
    const { replicas } = change;
    // The log has its own refusals for the count of a job and of an autoscaled deployment.
    const specs = [state.spec, ...(held === undefined ? [] : [held.spec])].filter(({ scale }) => !scale);
    return specs
      .map((spec) => splitProblem({ ...spec, replicas }, { ...state, spec }))
      .find((problem) => problem !== undefined);
  }
  if (change.kind !== "undo" || (change.to === undefined && held !== undefined)) return undefined;
  const former = formerVersion(state, change.to);
  if (former.ok) return returnProblem(state, former.value);
  if (change.to !== undefined || !isReturn(state.rollout, state.templateHash)) return undefined;
  const message = `${deploymentName(state.spec)} was already rolled back automatically, to its oldest working version`;
  return { ...former.error, message };
}
