/** The API's check for fields that a spec's runtime cannot honour. */
import * as v from "valibot";
import { issuePath } from "../../manifest/schemas/text-schemas.ts";
import { runtimeConflicts } from "../../manifest/validation/runtime-conflicts.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

export function runtimeCheck<Spec extends DeploymentSpec>(): v.RawCheckAction<Spec> {
  return v.rawCheck(({ dataset, addIssue }) => {
    if (!dataset.typed) return;
    for (const { path, message } of runtimeConflicts(dataset.value, (list, index) => [list, index])) {
      const items = issuePath(dataset.value, path[0] === "guarantee" ? path : ["template", ...path]);
      addIssue({ message, ...omitUndefined({ path: items }) });
    }
  });
}
