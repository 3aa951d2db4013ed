/** What a return to a former version would do to the deployment's data. */
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { mostReplicasOf, splitVolumesOf } from "../../../model/storage/split-volumes.ts";
import type { CohortState } from "../state.ts";
import type { FormerVersion } from "./versions.ts";

/** A rollback keeps the replica count, so it may put more replicas on a plain volume than the version ever had. */
export function splitReturnProblem(state: CohortState, former: FormerVersion): Problem | undefined {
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
  const awards = history.filter(
    ({ kind, atMs }) => kind === "awarded" && atMs >= former.declaredMs && atMs < (next?.declaredMs ?? 0),
  );
  return new Set(awards.map(({ replica }) => replica)).size;
}
