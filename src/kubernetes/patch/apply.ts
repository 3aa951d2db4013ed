/** Client-side apply, which `muster apply` does in the same way as `kubectl apply`. */
import { formatPath } from "../../manifest/field-path.ts";
import type { KubernetesObject } from "../object.ts";
import { validateObject } from "../schema/validate.ts";
import { readLastApplied, withLastApplied } from "./last-applied.ts";
import { PatchError } from "./patch-error.ts";
import { threeWayMerge } from "./three-way-merge.ts";

/**
 * Merges a valid object into the stored one, and throws PatchError if the result is invalid. `manifest` is the
 * object as written, with its nulls and unquoted quantities, which kubectl's annotation also contains.
 */
export function clientSideApply(
  live: KubernetesObject | undefined,
  object: KubernetesObject,
  manifest: unknown = object,
): KubernetesObject {
  const sent = withLastApplied(object, manifest);
  if (live === undefined) return sent;
  const merged = threeWayMerge(live, { previous: readLastApplied(live), sent, others: [] }, "client");
  const [error] = validateObject(merged, {}).errors;
  if (error === undefined) return merged;
  throw new PatchError(
    `the manifest conflicts with a field that another client set (${formatPath(error.path)}: ${error.message}); edit or delete the stored object first`,
  );
}
