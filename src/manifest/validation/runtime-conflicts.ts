/** Validation errors for the fields that a deployment's runtime cannot honour. */
import { runtimeKindOf, type RuntimeChoice } from "../../model/runtimes/runtime-table.ts";
import { unsupportedOf, type Fields } from "../../model/runtimes/unsupported.ts";
import { allRows } from "../tables/spec-fields.ts";
import type { Conflict } from "./conflicts.ts";

/** These limits have no row in the field tables, because they are nested in `resources`. */
const nestedPaths: Readonly<Record<string, readonly string[]>> = {
  ephemeralBytes: ["resources", "disk"],
  pids: ["resources", "pids"],
};

/** Returns the errors in `fields`, with the manifest's names in their paths. */
export function runtimeConflicts(choice: RuntimeChoice, fields: Fields): readonly Conflict[] {
  return unsupportedOf(runtimeKindOf(choice), fields).map(({ path: [key, ...rest], message }) => ({
    path: nestedPaths[key] ?? [allRows.find((row) => row.key === key)?.name ?? key, ...rest],
    message,
  }));
}
