/**
 * Parses manifest files into declarations. Returns all of them, or one problem that lists every error in
 * every file.
 */
import { deploymentsIn, type DeploymentDeclaration } from "../model/deployment/declaration.ts";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import type { FilePlace, Problem } from "../model/problems/problem.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { parseName } from "../manifest/values/fields.ts";
import { formatPlace, manifestProblem, specOf } from "../manifest/manifest.ts";
import { readSource, type Fault, type SourceDocument } from "../manifest/yaml/source.ts";
import { orderFaults } from "../manifest/schemas/after-schema.ts";
import { fieldsOf } from "./formats/format.ts";
import { isVolumeDocument, volumeSpecOf } from "../manifest/volume-document.ts";
import { formatName } from "../format/volume-names.ts";

export interface ManifestFile {
  /** The name as the user gave it. Undefined for text without a file. */
  readonly file?: string;
  /** The content, as bytes if it has not been decoded yet. */
  readonly text: string | Uint8Array;
}

/** A Compose file must be passed by name, because it defines a project with its own base directory. */
const composeMessage = "this is a Compose file: apply it by name, with -f FILE";

/**
 * Parses all files. `namespace` is the default for declarations that do not set one. `seen` receives the
 * position of each declaration, by `NAMESPACE/NAME`.
 */
export function parseManifests(
  files: readonly ManifestFile[],
  namespace: string,
  seen = new Map<string, FilePlace>(),
): Outcome<readonly DeploymentDeclaration[], Problem> {
  const declarations: DeploymentDeclaration[] = [];
  const faults: Fault[] = [];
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
      if (fieldsOf(document.value).has("services")) {
        faults.push({ ...document.place(["services"], "key"), message: composeMessage });
        continue;
      }
      const isVolume = isVolumeDocument(document.value);
      const read = (isVolume ? volumeSpecOf : specOf)(document, namespace);
      if (read.ok) declarations.push({ kind: "deployment", spec: read.value });
      else faults.push(...read.error);
      const name = read.ok ? deploymentName(read.value) : nameOfInvalid(document.value, namespace);
      if (name === undefined) continue;
      const place = document.place([isVolume ? "volume" : "name"], "value");
      const first = seen.get(name);
      if (first !== undefined)
        faults.push({
          ...place,
          message: `${formatName(name)} is declared a second time, first at ${formatPlace(first)}`,
        });
      seen.set(name, first ?? place);
      documents.set(name, document);
    }
  }
  const placeOf = (name: string): FilePlace => documents.get(name)?.place(["after"], "value") ?? {};
  faults.push(...orderFaults(deploymentsIn(declarations), placeOf));
  return faults.length === 0 ? ok(declarations) : refused(manifestProblem(faults));
}

/** Returns the full name of an invalid document, or undefined if its name or namespace is invalid. */
function nameOfInvalid(value: unknown, namespace: string): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const own = { namespace, ...value };
  if (!("name" in own) || typeof own.name !== "string" || typeof own.namespace !== "string") return undefined;
  const [name, space] = [parseName(own.name), parseName(own.namespace)];
  return name.ok && space.ok ? deploymentName({ namespace: space.value, name: name.value }) : undefined;
}
