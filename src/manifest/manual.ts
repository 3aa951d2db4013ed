/**
 * Extracts the documentation of each field from the manifest schema, for `muster explain` and the reference
 * page.
 */
import * as v from "valibot";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { containerEntries, longEntries, topEntries } from "./schemas/deployment-schema.ts";
import { nearest } from "./validation/nearest.ts";
import { ourNameOf } from "./validation/foreign-names.ts";
import { volumeEntries } from "./volume-document.ts";

export interface FieldManual {
  /** The path from the root, without list indexes: `containers.resources.cpu`. */
  readonly path: string;
  readonly name: string;
  readonly type: string;
  readonly isRequired: boolean;
  /** True if the field is a list whose items `fields` describes. */
  readonly isList: boolean;
  /**
   * The default as a literal or a description. Undefined if the field is required or has no meaningful
   * default.
   */
  readonly default?: string;
  readonly meaning: string;
  readonly example: string;
  readonly fields: readonly FieldManual[];
}

/**
 * Returns the documentation of all fields. Container fields are listed under `containers`, although a single
 * container may have them at the top level.
 */
export function manualOfSpec(): readonly FieldManual[] {
  return manualsOf({ ...topEntries, ...longEntries }, "");
}

const volumeRootName = "volume";

/** Returns the documentation of a volume document, as a field that contains the document's fields. */
export function manualOfVolume(): FieldManual {
  return {
    path: volumeRootName,
    name: volumeRootName,
    type: "a document of its own",
    isRequired: false,
    isList: false,
    meaning:
      "A volume that several replicas and deployments share, with a second copy on another machine. Separate the document from the deployments with a line `---`.",
    example: "uploads",
    fields: manualsOf(volumeEntries, volumeRootName),
  };
}

/** Returns a path as `muster explain` shows it. */
export function fullPath(path: string | undefined): string {
  if (path === undefined) return rootName;
  return path.split(".")[0] === volumeRootName ? path : `${rootName}.${path}`;
}

/** The container fields that are allowed at the top level of a single-container manifest. */
export const shortFormNames: readonly string[] = Object.keys(containerEntries);

export const rootName = "spec";

export interface Explained {
  /** Undefined for the root, `spec`. */
  readonly field?: FieldManual;
  readonly fields: readonly FieldManual[];
}

/**
 * Looks up a path such as `spec.containers.resources`. The `spec.` prefix and indexes such as `[0]` are
 * optional, and container fields are also found at the top level. The error includes a suggestion.
 */
export function explain(
  path: string,
): Outcome<Explained, { readonly message: string; readonly next: string }> {
  const keys = path
    .replaceAll(/\[[^\]]*\]|\.\d+(?=\.|$)/g, "")
    .split(".")
    .filter((key) => key !== "");
  if (keys[0] === rootName) keys.shift();
  const root = keys[0] === volumeRootName ? [manualOfVolume()] : manualOfSpec();
  const start = shortFormNames.includes(keys[0] ?? "") ? ["containers", ...keys] : keys;
  let fields = root;
  let field: FieldManual | undefined;
  for (const key of start) {
    const next = fields.find(({ name }) => name === key);
    if (next === undefined) return refused(unknownPath(key, field, fields, root));
    field = next;
    ({ fields } = next);
  }
  return ok({ ...omitUndefined({ field }), fields });
}

function unknownPath(
  key: string,
  parent: FieldManual | undefined,
  siblings: readonly FieldManual[],
  root: readonly FieldManual[],
): { readonly message: string; readonly next: string } {
  const where = fullPath(parent?.path);
  const names = siblings.map(({ name }) => name);
  const here = parent === undefined ? [...names, ...shortFormNames] : names;
  const sibling = ourNameOf(key, here) ?? nearest(key, here);
  const alike = everyField(root).filter(({ name }) => name.toLowerCase() === key.toLowerCase());
  // If several fields have this name, prefer one outside `scale`: a user who types `cpu` usually means the
  // container's CPU limit.
  const elsewhere = alike.find(({ path }) => !path.startsWith("scale.")) ?? alike[0];
  const suggestion = sibling === undefined ? elsewhere?.path : pathIn(parent, sibling);
  return {
    message: `${where} has no field ${JSON.stringify(key.slice(0, 64))}${suggestion === undefined ? "" : `; did you mean ${fullPath(suggestion)}?`}`,
    next: `muster explain ${siblings.length === 0 ? rootName : where} lists the fields`,
  };
}

function pathIn(parent: FieldManual | undefined, name: string): string {
  return parent === undefined ? name : `${parent.path}.${name}`;
}

/** Flattens the fields depth first, with parents before their children. */
export function everyField(fields: readonly FieldManual[]): readonly FieldManual[] {
  return fields.flatMap((field) => [field, ...everyField(field.fields)]);
}

const docsSchema = v.object({
  type: v.string(),
  meaning: v.string(),
  example: v.string(),
  absent: v.optional(v.string()),
});

function manualsOf(entries: object, parent: string): readonly FieldManual[] {
  return Object.entries(entries).flatMap(([name, schema]: [string, unknown]): readonly FieldManual[] => {
    const docs = docsOf(schema);
    if (docs === undefined) return [];
    const path = parent === "" ? name : `${parent}.${name}`;
    const inside = insideOf(schema);
    const absent = docs.absent ?? defaultOf(schema);
    return [
      {
        path,
        name,
        type: docs.type,
        isRequired: !isOptional(schema),
        isList: inside.isList,
        ...omitUndefined({ default: absent }),
        meaning: docs.meaning,
        example: docs.example,
        fields: inside.entries === undefined ? [] : manualsOf(inside.entries, path),
      },
    ];
  });
}

/** Returns the steps of a valibot pipe, or the schema itself if it is not a pipe. */
export function stepsOf(schema: unknown): readonly unknown[] {
  if (typeof schema !== "object" || schema === null) return [];
  return "pipe" in schema && Array.isArray(schema.pipe) ? schema.pipe : [schema];
}

export function docsOf(schema: unknown): v.InferOutput<typeof docsSchema> | undefined {
  for (const step of stepsOf(schema)) {
    if (typeof step !== "object" || step === null) continue;
    if ("metadata" in step && typeof step.metadata === "object" && step.metadata !== null) {
      const parsed = v.safeParse(docsSchema, "words" in step.metadata ? step.metadata.words : undefined);
      if (parsed.success) return parsed.output;
    }
    const wrapped = "wrapped" in step ? docsOf(step.wrapped) : undefined;
    if (wrapped !== undefined) return wrapped;
  }
  return undefined;
}

export function isOptional(schema: unknown): boolean {
  return typeof schema === "object" && schema !== null && "wrapped" in schema;
}

/** Returns the schema's default value, if it is a non-empty string. */
export function defaultOf(schema: unknown): string | undefined {
  const value =
    typeof schema === "object" && schema !== null && "default" in schema ? schema.default : undefined;
  return typeof value === "string" && value !== "" ? value : undefined;
}

interface Inside {
  readonly isList: boolean;
  readonly entries?: object;
}

/**
 * Returns the nested fields of a schema. These are the fields of a map, of a list's items, or of the map form
 * of a field that also accepts a short string.
 */
function insideOf(schema: unknown): Inside {
  for (const step of stepsOf(schema)) {
    if (typeof step !== "object" || step === null) continue;
    if ("entries" in step && typeof step.entries === "object" && step.entries !== null)
      return { isList: false, entries: step.entries };
    if ("item" in step) return { ...insideOf(step.item), isList: true };
    if ("getter" in step && typeof step.getter === "function") {
      const long: unknown = step.getter({});
      return insideOf(long);
    }
    const nested = "wrapped" in step ? step.wrapped : step === schema ? undefined : step;
    if (nested === undefined) continue;
    const inside = insideOf(nested);
    if (inside.isList || inside.entries !== undefined) return inside;
  }
  return { isList: false };
}
