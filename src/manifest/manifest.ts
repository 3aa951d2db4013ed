/**
 * Converts a manifest document to a deployment spec, and combines validation errors into one API error (a
 * `Problem`).
 */
import { refused, type Outcome } from "../model/outcome.ts";
import type { FilePlace, Problem } from "../model/problems/problem.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import { deploymentSchema } from "./schemas/deployment-schema.ts";
import { checkInPasses } from "./validation/errors.ts";
import { withoutInvalidFields } from "./validation/without-invalid-fields.ts";
import { specBytesMax } from "./values/fields.ts";
import type { Fault, SourceDocument } from "./yaml/source.ts";
import { specBytesOf } from "./schemas/document-schema.ts";
import { fileWording, type CopiesWording } from "../model/storage/copies-conflicts.ts";

/** Maximum number of validation errors that a `Problem` lists. Further errors are only counted. */
const faultsShownMax = 50;

/** Parses a document into a spec. `namespace` is the default if the document does not set one. */
export function specOf(
  document: SourceDocument,
  namespace: string,
  wording: CopiesWording = fileWording,
): Outcome<DeploymentSpec, readonly Fault[]> {
  const spec = checkInPasses(deploymentSchema(namespace, wording), document, withoutInvalidFields);
  if (spec.ok && specBytesOf(spec.value) > specBytesMax)
    return refused([
      { ...document.place([], "value"), message: `the spec is larger than ${specBytesMax / 1024} KiB` },
    ]);
  return spec;
}

/** Formats a position as `web.yaml:3:5`. */
export function formatPlace(place: FilePlace): string {
  return [place.file ?? "-", place.line, place.column].filter((part) => part !== undefined).join(":");
}

export function manifestProblem(
  faults: readonly Fault[],
  next = "fix the errors above; muster explain describes every field",
): Problem {
  const files = [...new Set(faults.map((fault) => fault.file).filter((file) => file !== undefined))];
  const where = files.length === 1 ? ` in ${files[0] ?? ""}` : "";
  const count = faults.length === 1 ? "1 error" : `${faults.length} errors`;
  const shown = faults.length > faultsShownMax ? `, the first ${faultsShownMax} of them below` : "";
  return {
    code: "invalid-spec",
    message: `${count}${where}${shown}; nothing was changed`,
    places: faults.toSorted(byPlace).slice(0, faultsShownMax),
    next,
  };
}

/** Orders errors by file name, line and column. Errors at the same position keep their order. */
export function byPlace(a: Fault, b: Fault): number {
  if (a.file !== b.file) return (a.file ?? "") < (b.file ?? "") ? -1 : 1;
  return (a.line ?? 0) - (b.line ?? 0) || (a.column ?? 0) - (b.column ?? 0);
}
