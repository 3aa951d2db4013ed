/** Builds the bootstrap request for a deployment from a backup. */
import { deploymentIdOf, templateHashOf } from "../../../wire/encoding/digest.ts";
import type { bootstrapCohort } from "../../bootstrap/bootstrap-node.ts";
import type { SavedDeployment } from "../../identity/pending-restore.ts";
import { firstPins } from "./image-tags.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { DataLocations } from "../../fleet/directory/data-locations.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";

export function restoreRequestOf(saved: SavedDeployment): Parameters<typeof bootstrapCohort>[1] {
  const { spec, epoch, isClosed } = saved;
  const deployment = deploymentIdOf(spec.namespace, spec.name);
  return {
    deployment,
    spec,
    templateHash: templateHashOf(spec.template),
    ...firstPins(spec, saved),
    ...omitUndefined({ lastRun: saved.lastRun }),
    requestId: "restore",
    epoch: epoch + 1,
    offerResults: undefined,
    mayWait: true,
    hasBegun: true,
    ...(isClosed === true ? {} : { isOpen: true }),
  };
}

/**
 * Enters the backup's copies in the directory, so that no replica starts empty before their machines return.
 * The entries have the time 0, so any entry from a machine itself takes precedence.
 */
export async function registerSavedCopies(
  dataPlaces: Pick<DataLocations, "register" | "ofReplica">,
  { spec, copies = [] }: SavedDeployment,
): Promise<Problem | undefined> {
  const deployment = deploymentIdOf(spec.namespace, spec.name);
  for (const { replica, node } of copies) {
    await dataPlaces.register(deployment, { node, replica, atMs: 0, isCopy: true });
    if (!(await dataPlaces.ofReplica(deployment, replica)).some((place) => place.node === node))
      return {
        code: "internal",
        message: `failed to record which machines have the volumes of ${deploymentName(spec)}`,
        next: "start the agent again to resume the restore",
      };
  }
  return undefined;
}
