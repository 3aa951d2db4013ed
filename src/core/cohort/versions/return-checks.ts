/** Decides whether a deployment may return to a former version, on request or after a failure. */
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { mostReplicasOf, splitVolumesOf } from "../../../model/storage/split-volumes.ts";
import type { CohortState } from "../state.ts";
import type { failureActions } from "../../../model/deployment/update-policy.ts";
import { otherDataProblem } from "../../../model/storage/other-data.ts";
import { hasNewerData, hasOtherData } from "./newer-data.ts";
import { lastThatRan, type FormerVersion } from "./versions.ts";

/** Returns the effective `onFailure`. The default rollback gives way to `wait` if it could harm the data. */
export function failureActionOf(state: CohortState): (typeof failureActions)[number] {
  const back = lastThatRan(state.rollout);
  const isHarmful =
    back !== undefined && (hasNewerData(state, back) || returnProblem(state, back) !== undefined);
  return state.spec.update?.onFailure ?? (isHarmful ? "wait" : "rollback");
}

/** Returns why not even a user may return to the version. */
export function returnProblem(state: CohortState, former: FormerVersion): Problem | undefined {
  return hasOtherData(state, former)
    ? otherDataProblem(state.spec, former.version)
    : splitReturnProblem(state, former);
}

/** A rollback keeps the replica count, so it may put more replicas on a plain volume than the version ever had. */
function splitReturnProblem(state: CohortState, former: FormerVersion): Problem | undefined {
  const spec = { ...state.spec, template: former.template };
  const volume = splitVolumesOf(spec).find((one) => !splitVolumesOf(state.spec).includes(one));
  if (volume === undefined || mostReplicasOf(spec) <= slotsOf(state, former)) return undefined;
  return {
    code: "conflict",
    message: `${deploymentName(spec)} cannot return to version ${former.version} with ${mostReplicasOf(spec)} replicas, because each machine would have different files in the volume ${volume}`,
    next: "scale it down first, or apply the earlier file",
  };
}

/** Returns how many slots ran the version. If the history is too short, all slots with data count. */
function slotsOf({ history, homes, rollout }: CohortState, former: FormerVersion): number {
  if (history.every(({ atMs }) => atMs > former.declaredMs)) return homes.size;
  const next = rollout?.former[rollout.former.indexOf(former) + 1] ?? rollout;
  const starts = history.filter(
    ({ kind, atMs }) => kind === "promised" && atMs >= former.declaredMs && atMs < (next?.declaredMs ?? 0),
  );
  return new Set(starts.map(({ replica }) => replica)).size || homes.size;
}
