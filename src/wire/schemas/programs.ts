/** Schemas of the `programs` field, from which routes are derived. */
import * as v from "valibot";
import type { Json, Programs } from "../../model/deployment/programs.ts";
import { deploymentNameSchema } from "./scalars.ts";

/** Returns whether `value` is JSON data with finite numbers and at most `depthMax` levels of nesting. */
export function isJson(value: unknown, depthMax: number): value is Json {
  if (typeof value === "number") return Number.isFinite(value);
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean";
  if (value === null) return true;
  if (depthMax === 0 || ArrayBuffer.isView(value)) return false;
  return Object.values(value).every((member) => isJson(member, depthMax - 1));
}

/** More permissive than the schema for API requests. */
export const jsonSchema = v.pipe(
  v.unknown(),
  v.check((value) => isJson(value, 48), "expected JSON"),
) as v.GenericSchema<unknown, Json>;

export const programsSchema: v.GenericSchema<unknown, Programs> = v.record(deploymentNameSchema, jsonSchema);
