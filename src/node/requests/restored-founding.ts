/** Builds the bootstrap request for a deployment from a backup. */
import { deploymentIdOf, templateHashOf } from "../../wire/digest.ts";
import type { found } from "../founding/founding.ts";
import type { SavedDeployment } from "../identity/restored.ts";
import { firstPins } from "./tags.ts";

export function restoredFounding(saved: SavedDeployment): Parameters<typeof found>[1] {
  const { spec, epoch, isClosed } = saved;
  const deployment = deploymentIdOf(spec.namespace, spec.name);
  return {
    deployment,
    spec,
    templateHash: templateHashOf(spec.template),
    ...firstPins(spec, saved),
    ...(saved.lastRun === undefined ? {} : { lastRun: saved.lastRun }),
    requestId: "restore",
    epoch: epoch + 1,
    volunteers: undefined,
    mayWait: true,
    hasBegun: true,
    ...(isClosed === true ? {} : { isOpen: true }),
  };
}
