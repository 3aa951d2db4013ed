/** Schemas of a deployment's `programs` field, which holds JSON settings for programs such as the ingress. */
import * as v from "valibot";
import { programsMax, type Json, type Programs } from "../../model/deployment/programs.ts";
import { deploymentNameSchema } from "./scalars.ts";

/** Returns whether `value` is JSON data with finite numbers and at most `depthMax` levels of nesting. */
export function isJson(value: unknown, depthMax: number): value is Json {
  if (typeof value === "number") return Number.isFinite(value);
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean";
  if (value === null) return true;
  if (depthMax === 0 || ArrayBuffer.isView(value)) return false;
  return Object.values(value).every((member) => isJson(member, depthMax - 1));
}

/** Any JSON value, from a peer or from disk. The nesting limit is higher than for API requests. */
export const jsonSchema = v.pipe(
  v.unknown(),
  v.check((value) => isJson(value, 48), "expected JSON"),
) as v.GenericSchema<unknown, Json>;

export const programsSchema: v.GenericSchema<unknown, Programs> = v.record(deploymentNameSchema, jsonSchema);

export const programNamesSchema = v.pipe(v.array(deploymentNameSchema), v.maxLength(programsMax));
