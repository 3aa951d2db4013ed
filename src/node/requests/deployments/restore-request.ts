/** Builds the bootstrap request for a deployment from a backup. */
import { deploymentIdOf, templateHashOf } from "../../../wire/encoding/digest.ts";
import type { bootstrapCohort } from "../../bootstrap/bootstrap-node.ts";
import type { SavedDeployment } from "../../identity/pending-restore.ts";
import { firstPins } from "./image-tags.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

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
    volunteers: undefined,
    mayWait: true,
    hasBegun: true,
    ...(isClosed === true ? {} : { isOpen: true }),
  };
}
