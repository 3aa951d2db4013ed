/** Validation of a spec's `sleep` in a request body. */
import { formatPath } from "../../manifest/field-path.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { scalesFromZeroToOne } from "../../model/deployment/autoscaling.ts";
import { sleepConflicts, type SleepConflictFields } from "../../model/deployment/sleep-conflicts.ts";
import { idleMsMax, sleepModes, sleepTimeMsMin, waitMsMax } from "../../model/deployment/sleep.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { integerInRange } from "./body-values.ts";
import { choice } from "../../manifest/schemas/text-schemas.ts";

export const sleepSchema = closedObject({
  mode: choice(sleepModes),
  idleMs: integerInRange(sleepTimeMsMin, idleMsMax),
  waitMs: integerInRange(sleepTimeMsMin, waitMsMax),
});

/** Returns the conflicts with `sleep`, including the replica counts that a manifest cannot express. */
export function sleepValidationErrors(
  spec: SleepConflictFields & Pick<DeploymentSpec, "replicas" | "scale">,
): readonly string[] {
  if (spec.sleep === undefined) return [];
  const errors = sleepConflicts(spec).map(
    ({ path, reason }) => `${formatPath(path)} cannot be combined with sleep: ${reason}`,
  );
  if (spec.scale !== undefined && spec.scale.min > 1)
    errors.push("scale.min must be 1 with sleep: lower scale.min, or remove sleep");
  if (scalesFromZeroToOne(spec) && spec.replicas > 1)
    errors.push("replicas must be 0 or 1 with sleep: add scale to run more replicas, or remove sleep");
  return errors;
}
