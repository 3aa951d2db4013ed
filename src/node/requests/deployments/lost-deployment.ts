/** Deletion of a deployment that cannot be recovered, because only its lost voters had the spec. */
import type { WriteOptions, WriteResponse } from "../../../api/writes.ts";
import type { Charter } from "../../../model/cohort/charter.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { unknownReachProblem } from "../../../model/permissions/confinement.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { Groups } from "../../cohorts/groups.ts";
import type { FleetView } from "../../cohorts/views/deployment-views.ts";

interface LostDeploymentPorts {
  readonly directory: Pick<Directory, "publish">;
  readonly groups: Pick<Groups, "get">;
  readonly view: Pick<FleetView, "member">;
  readonly isSearching: () => boolean;
}

/**
 * Returns whether the record has no spec, and no voter is a member of the fleet. A dead voter still counts as
 * a member, because it may run an exclusive replica behind a partition.
 */
export function isLost({ groups, view, isSearching }: LostDeploymentPorts, charter: Charter): boolean {
  if (charter.deleted || charter.declaration !== undefined || isSearching()) return false;
  if (groups.get(charter.group)?.state !== undefined) return false;
  return charter.voters.every((id) => (view.member(id)?.status ?? "left") === "left");
}

/** Publishes the tombstone that the cohort's leader would have published. */
export async function deleteLost(
  { directory }: LostDeploymentPorts,
  charter: Charter,
  { isConfined }: WriteOptions,
): Promise<Outcome<WriteResponse, Problem>> {
  if (isConfined === true) return refused(unknownReachProblem(deploymentName(charter)));
  const { deployment, epoch, version } = charter;
  await directory.publish({ ...charter, version: version + 1, deleted: true });
  return ok({ deployment, templateHash: "", desired: 0, changed: true, epoch, index: 0, notes: [] });
}
