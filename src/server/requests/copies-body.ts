/** Validation of a spec's `template.copies`, `storageBytes` and `syncEveryMs` in a request body. */
import {
  copiesConflict,
  storageWithoutCopies,
  syncEveryWithoutCopies,
  type CopiesFields,
} from "../../model/storage/copies-conflicts.ts";

export function copiesValidationErrors(
  spec: CopiesFields & { readonly storageBytes?: number; readonly syncEveryMs?: number },
): readonly string[] {
  if (spec.template.copies === undefined && spec.storageBytes !== undefined)
    return [`storageBytes ${storageWithoutCopies()}`];
  if (spec.template.copies === undefined && spec.syncEveryMs !== undefined)
    return [`syncEveryMs ${syncEveryWithoutCopies()}`];
  const conflict = copiesConflict(spec);
  return conflict === undefined ? [] : [`template.copies ${conflict}`];
}
