/** Validation of a spec's `template.copies` and `storageBytes` in a request body. */
import {
  copiesConflict,
  storageWithoutCopies,
  type CopiesFields,
} from "../../model/storage/copies-conflicts.ts";

export function copiesValidationErrors(
  spec: CopiesFields & { readonly storageBytes?: number },
): readonly string[] {
  if (spec.template.copies === undefined && spec.storageBytes !== undefined)
    return [`storageBytes ${storageWithoutCopies}`];
  const conflict = copiesConflict(spec);
  return conflict === undefined ? [] : [`template.copies ${conflict}`];
}
