/** Validation errors for the fields that a deployment's runtime cannot honour. */
import { runtimeKindOf, type RuntimeChoice } from "../../model/runtimes/runtime-table.ts";
import { unsupportedOf, type Fields } from "../../model/runtimes/unsupported.ts";
import { allRows } from "../tables/spec-fields.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Conflict } from "./conflict.ts";

/** These limits have no row in the field tables, because they are nested in `resources`. */
const nestedPaths: Readonly<Record<string, readonly string[]>> = {
  ephemeralBytes: ["resources", "disk"],
  pids: ["resources", "pids"],
};

/**
 * Returns the errors of a spec that is being applied. `at` gives the path of a container's fields. A stored spec
 * is not checked, because an earlier release may have accepted it.
 */
export function runtimeConflicts(
  { template, guarantee }: { readonly template: ReplicaTemplate; readonly guarantee?: string },
  at: (list: "containers" | "initContainers", index: number) => Conflict["path"],
): readonly Conflict[] {
  const ofContainers = (["initContainers", "containers"] as const).flatMap((list) =>
    template[list].flatMap((container, index) =>
      conflictsIn(template, { ...container, ...container.resources }).map(({ path, message }) => ({
        path: [...at(list, index), ...path],
        message,
      })),
    ),
  );
  return [...ofContainers, ...conflictsIn(template, { ...template, ...omitUndefined({ guarantee }) })];
}

/** Returns the errors in `fields`, with the manifest's names in their paths. */
function conflictsIn(choice: RuntimeChoice, fields: Fields): readonly Conflict[] {
  return unsupportedOf(runtimeKindOf(choice), fields).map(({ path: [key, ...rest], message }) => ({
    path: nestedPaths[key] ?? [allRows.find((row) => row.key === key)?.name ?? key, ...rest],
    message,
  }));
}
