/**
 * Parses manifest files into declarations. Returns all of them, or one problem that lists every error in
 * every file.
 */
import { defined } from "../model/assert.ts";
import type { Declaration, DeclarationKind } from "../model/deployment/declaration.ts";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import type { FilePlace, Problem } from "../model/problems/problem.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { parseName } from "../manifest/values/fields.ts";
import { formatPlace, manifestProblem } from "../manifest/manifest.ts";
import { readSource, type Fault, type SourceDocument } from "../manifest/yaml/source.ts";
import { kinds } from "./kinds.ts";

export interface ManifestFile {
  /** The name as the user gave it. Undefined for text without a file. */
  readonly file?: string;
  /** The content, as bytes if it has not been decoded yet. */
  readonly text: string | Uint8Array;
}

/** Foreign formats, recognized by their top-level keys. */
const otherFormats = [
  {
    keys: ["apiVersion", "kind"],
    message: "this is a Kubernetes manifest, which is not supported; write a Muster manifest",
  },
  // Matches only Compose files that were found by scanning a directory. A Compose file must be passed by
  // name, because it defines a project with its own base directory.
  { keys: ["services"], message: "this is a Compose file: apply it by name, with -f FILE" },
] as const;

/** Parses all files. `namespace` is the default for declarations that do not set one. */
export function parseManifests(
  files: readonly ManifestFile[],
  namespace: string,
): Outcome<readonly Declaration[], Problem> {
  const declarations: Declaration[] = [];
  const faults: Fault[] = [];
  // Names are unique per kind.
  const idOf = (kind: DeclarationKind, name: string): string => `${kind} ${name}`;
  const seen = new Map<string, FilePlace>();
  const documents = new Map<string, SourceDocument>();
  for (const { file, text } of files) {
    const source = readSource(text, file);
    faults.push(...source.faults);
    if (source.documents.length === 0 && source.faults.length === 0)
      faults.push({
        ...omitUndefined({ file }),
        line: 1,
        column: 1,
        message: "there is no deployment in this file",
      });
    for (const document of source.documents) {
      const other = otherFormats.find(({ keys }) => hasAll(document, keys));
      if (other !== undefined) {
        faults.push({ ...document.place([other.keys[0]], "key"), message: other.message });
        continue;
      }
      const kind = defined(
        kinds.find(({ identifyingKeys }) => hasAll(document, identifyingKeys)),
        "a kind without identifying keys",
      );
      const read = kind.read(document, namespace);
      if (read.ok) declarations.push(read.value);
      else faults.push(...read.error);
      const name = read.ok ? deploymentName(read.value.spec) : nameOfInvalid(document.value, namespace);
      if (name === undefined) continue;
      const id = idOf(kind.name, name);
      const place = document.place(["name"], "value");
      const first = seen.get(id);
      if (first !== undefined)
        faults.push({
          ...place,
          message: `${name} is declared a second time, first at ${formatPlace(first)}`,
        });
      seen.set(id, first ?? place);
      documents.set(id, document);
    }
  }
  for (const kind of kinds) {
    const placeOf = (name: string, field: string): FilePlace =>
      documents.get(idOf(kind.name, name))?.place([field], "value") ?? {};
    faults.push(...kind.faults(declarations, placeOf));
  }
  return faults.length === 0 ? ok(declarations) : refused(manifestProblem(faults));
}

function hasAll({ value }: SourceDocument, keys: readonly string[]): boolean {
  return keys.every((key) => typeof value === "object" && value !== null && key in value);
}

/** Returns the full name of an invalid document, or undefined if its name or namespace is invalid. */
function nameOfInvalid(value: unknown, namespace: string): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const own = { namespace, ...value };
  if (!("name" in own) || typeof own.name !== "string" || typeof own.namespace !== "string") return undefined;
  const [name, space] = [parseName(own.name), parseName(own.namespace)];
  return name.ok && space.ok ? deploymentName({ namespace: space.value, name: name.value }) : undefined;
}
