/**
 * Schema of the `programs` field, for API requests and manifests. The field holds a deployment's settings for
 * add-ons such as the ingress, as free-form JSON.
 */
import * as v from "valibot";
import {
  programName,
  programsBytesMax,
  programsDepthMax,
  programsMax,
} from "../../model/deployment/programs.ts";
import type { Json, Programs } from "../../model/deployment/programs.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { isJson } from "../../wire/schemas/programs.ts";
import { order } from "../canonical.ts";
import { describe } from "../validation/check.ts";
import { reservedKeys } from "../field-path.ts";
import { invalidTextReason } from "../values/fields.ts";
import { fullNamePattern } from "./after-schema.ts";
import type { Form } from "../tables/field.ts";
import { issuePath, withInput, type Written } from "./text-schemas.ts";

function programsOf(read: (given: unknown) => unknown) {
  return v.pipe(
    v.unknown(),
    v.rawTransform<unknown, Programs>(({ dataset: { value: given }, addIssue, NEVER }) => {
      if (typeof given !== "object" || given === null || Array.isArray(given)) {
        addIssue({ message: `expected a map such as {entrance: {}}, found ${describe(given)}` });
        return NEVER;
      }
      const programs = new Map<string, Json>();
      for (const [key, written] of Object.entries(given)) {
        const path = issuePath(given, [key]);
        const fail = (message: string): void => addIssue({ message, ...omitUndefined({ path }) });
        const [name, value] = [programName(key), read(written)];
        if (!fullNamePattern.test(name)) fail(`${describe(key)} is not of the form NAME or NAMESPACE/NAME`);
        else if (programs.has(name)) fail(`${name} is listed twice`);
        else if (typeof value !== "object" || value === null)
          fail(`expected a map or a list, or one of them as JSON, found ${describe(value)}`);
        else if (!isJson(value, programsDepthMax))
          fail(`is nested more than ${programsDepthMax} levels deep, or has a number that is too large`);
        else {
          const fault = faultOf(value);
          if (fault === undefined) programs.set(name, value);
          else fail(fault);
        }
      }
      const all = inOrder(Object.fromEntries(programs));
      if (programs.size > programsMax) addIssue({ message: `has more than ${programsMax} entries` });
      else if (Buffer.byteLength(JSON.stringify(all)) > programsBytesMax)
        addIssue({ message: `is larger than ${programsBytesMax / 1024} KiB as JSON` });
      return all;
    }),
  );
}

/** Returns an error if a string or key in the value could not be sent to other nodes unchanged. */
function faultOf(value: Json): string | undefined {
  if (typeof value === "string") return invalidTextReason(value);
  if (typeof value !== "object" || value === null) return undefined;
  return Object.entries(value)
    .map(([key, member]) =>
      reservedKeys.has(key) ? `${key} cannot be used as a name` : (invalidTextReason(key) ?? faultOf(member)),
    )
    .find((fault) => fault !== undefined);
}

function inOrder(map: Readonly<Record<string, Json>>): Readonly<Record<string, Json>> {
  const inside = (value: Json): Json => {
    if (isList(value)) return value.map(inside);
    return typeof value === "object" && value !== null ? inOrder(value) : value;
  };
  const entries = Object.entries(map).toSorted(([a], [b]) => order(a, b));
  return Object.fromEntries(entries.map(([key, value]) => [key, inside(value)]));
}

function isList(value: Json): value is readonly Json[] {
  return Array.isArray(value);
}

/**
 * Converts strings in a manifest value to numbers and booleans, if JSON spells the result the same way. `80`
 * and `true` are converted, while `1.10` and `no` remain strings.
 */
export function typed(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(typed);
  if (typeof value === "object" && value !== null)
    return Object.fromEntries(Object.entries(value).map(([key, member]) => [key, typed(member)]));
  if (value === "true" || value === "false") return value === "true";
  return typeof value === "string" && /^-?\d/.test(value) && String(Number(value)) === value
    ? Number(value)
    : value;
}

function fromManifest(written: unknown): unknown {
  if (typeof written !== "string") return typed(written ?? {});
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson()), written);
  return parsed.success ? parsed.output : written;
}

/**
 * Converts JSON to manifest form, in which all scalars are strings. Returns undefined if the result would not
 * convert back to the same JSON, or has an empty map or list, which `muster plan` would not show.
 */
export function asWritten(value: Json): Written | undefined {
  if (value === null) return undefined;
  if (typeof value !== "object") return typed(String(value)) === value ? String(value) : undefined;
  const entries = Object.entries(value).map(([key, member]) => [key, asWritten(member)] as const);
  if (entries.length === 0 || entries.some(([key, member]) => member === undefined || key === "<<"))
    return undefined;
  return isList(value) ? entries.map(([, member = ""]) => member) : Object.fromEntries(entries);
}

const unlessEmpty = (programs: Programs) => (Object.keys(programs).length === 0 ? undefined : programs);

export const programsBody = programsOf((given) => given);

export const programsForm: Form<Programs | undefined> = {
  schema: v.optional(
    v.pipe(withInput(programsOf(fromManifest), v.record(v.string(), v.any())), v.transform(unlessEmpty)),
    {},
  ),
  write: (programs) =>
    Object.fromEntries(
      Object.entries(programs).map(([name, value]) => [name, asWritten(value) ?? JSON.stringify(value)]),
    ),
  canonical: (programs) => unlessEmpty(inOrder(programs)),
};
