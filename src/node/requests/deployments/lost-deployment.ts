/** Deletion of a deployment that cannot be recovered, because only its lost voters had the spec. */
import type { WriteResponse } from "../../../api/writes.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { unknownReachProblem } from "../../../model/permissions/confinement.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { removeFromIndexes } from "../../endpoints/index-writer.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import { locatedView, type LocatingPorts } from "../../cohorts/views/located-view.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { WithDeadline } from "../../cohorts/routing/write-deadline.ts";

interface LostDeploymentPorts extends LocatingPorts {
  readonly directory: Pick<Directory, "publish" | "put">;
  readonly cohortMembers: Pick<CohortMembers, "get">;
  readonly keyring: Pick<Keyring, "isForgotten">;
  readonly isSearching: () => boolean;
}

/**
 * Returns whether the record has no spec, and no voter is a member of the fleet. A dead voter still counts as
 * a member, because it may run an exclusive replica behind a partition. With a partial view, so does a
 * voter that no lookup finds.
 */
export async function isLost(ports: LostDeploymentPorts, record: CohortRecord): Promise<boolean> {
  const { cohortMembers, isSearching, discovery, keyring } = ports;
  if (record.deleted || record.declaration !== undefined || isSearching()) return false;
  if (cohortMembers.get(record.group)?.state !== undefined) return false;
  const view = await locatedView(ports, record.voters);
  const ifUnknown = discovery.isPartial ? "dead" : "left";
  return record.voters.every(
    (id) => keyring.isForgotten(id) || (view.member(id)?.status ?? ifUnknown) === "left",
  );
}

/** Publishes the tombstones that the cohort's leader would have published. */
export async function deleteLost(
  { directory, discovery }: LostDeploymentPorts,
  record: CohortRecord,
  { isConfined, deadline, requestId }: WithDeadline,
): Promise<Outcome<WriteResponse, Problem>> {
  if (isConfined === true) return refused(unknownReachProblem(deploymentName(record)));
  const { deployment, epoch, version } = record;
  await deadline.beginWrite();
  if (discovery.isPartial) await removeFromIndexes(directory, record);
  deadline.throwIfCancelled();
  await directory.publish({ ...record, version: version + 1, deleted: true, requests: [requestId] });
  return ok({ deployment, templateHash: "", desired: 0, changed: true, epoch, index: 0, notes: [] });
}
