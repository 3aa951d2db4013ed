/** Validation of a spec's `template.copies`, and of the fields that require it, in a request body. */
import { failoverConflict } from "../../model/storage/fast-failover.ts";
import {
  copiesConflict,
  storageWithoutCopies,
  syncEveryWithoutCopies,
  verifyEveryWithoutCopies,
  writeThroughWithoutCopies,
  type CopiesFields,
} from "../../model/storage/copies-conflicts.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";

export function copiesValidationErrors(
  spec: CopiesFields & Pick<DeploymentSpec, "storageBytes" | "syncEveryMs" | "verifyEveryMs" | "failover">,
): readonly string[] {
  if (spec.template.copies === undefined && spec.storageBytes !== undefined)
    return [`storageBytes ${storageWithoutCopies()}`];
  if (spec.template.copies === undefined && spec.template.writeThrough === true)
    return [`template.writeThrough ${writeThroughWithoutCopies()}`];
  if (spec.template.copies === undefined && spec.syncEveryMs !== undefined)
    return [`syncEveryMs ${syncEveryWithoutCopies()}`];
  if (spec.template.copies === undefined && spec.verifyEveryMs !== undefined)
    return [`verifyEveryMs ${verifyEveryWithoutCopies()}`];
  const failover = failoverConflict(spec);
  if (failover !== undefined) return [`failover ${failover}`];
  const conflict = copiesConflict(spec);
  return conflict === undefined ? [] : [`template.copies ${conflict}`];
}
