/** The check of a value's fields and JSON types against the type table. Messages never quote a value. */
import type { PathKey } from "../../manifest/field-path.ts";
import { nearest } from "../../manifest/validation/nearest.ts";
import { isMap } from "../../model/is-map.ts";
import { type Findings, messagesMax, refuseAt } from "./findings.ts";
import { mapValues } from "./json.ts";
import { quantityNanos } from "./quantity.ts";
import { type Field, type Fields, fieldsOf } from "./type-table.ts";

interface Scalar {
  readonly expected: string;
  /** Returns the value to store, or undefined if it is invalid. */
  readonly parse: (value: unknown) => unknown;
}

function scalar(expected: string, accepts: (value: unknown) => boolean): Scalar {
  return { expected, parse: (value) => (accepts(value) ? value : undefined) };
}

function isInteger(value: unknown, bits: number): boolean {
  const limit = 2 ** (bits - 1);
  return typeof value === "number" && Number.isInteger(value) && value >= -limit && value < limit;
}

function parseBase64(value: unknown): string | undefined {
  if (typeof value !== "string") return undefined;
  const text = value.replaceAll(/[\r\n]/g, "");
  return text.length % 4 === 0 && !/[^A-Za-z0-9+/]/.test(text.replace(/==?$/, "")) ? text : undefined;
}

function parseQuantity(value: unknown): string | undefined {
  const text = typeof value === "string" || typeof value === "number" ? String(value).trim() : "";
  return quantityNanos(text) === undefined ? undefined : text;
}

const timePattern = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;
const time = scalar(
  "a time such as 2030-01-31T12:00:00Z",
  (value) => typeof value === "string" && timePattern.test(value) && !Number.isNaN(Date.parse(value)),
);

const scalars: Readonly<Record<string, Scalar>> = {
  string: scalar("a string", (value) => typeof value === "string"),
  boolean: scalar("true or false, without quotes", (value) => typeof value === "boolean"),
  int32: scalar("a 32-bit integer, without quotes", (value) => isInteger(value, 32)),
  int64: scalar("a 64-bit integer, without quotes", (value) => isInteger(value, 64)),
  IntOrString: scalar("an integer or a string", (value) => typeof value === "string" || isInteger(value, 32)),
  byte: {
    expected: "base64; encode the value, or use a Secret's stringData for plain text",
    parse: parseBase64,
  },
  Quantity: { expected: "a quantity such as 2, 500m or 128Mi", parse: parseQuantity },
  object: scalar("a map", isMap),
  Time: time,
  // Go clients can parse only six decimals, and JavaScript writes three.
  MicroTime: {
    ...time,
    parse: (value) =>
      time.parse(value) &&
      String(value).replace(
        /(?<=^.{19})\.?(\d*)/,
        (_all, digits: string) => `.${digits.padEnd(6, "0").slice(0, 6)}`,
      ),
  },
};

function describeType(value: unknown): string {
  return Array.isArray(value) ? "a list" : isMap(value) ? "a map" : `a ${typeof value}`;
}

function describeUnknown(name: string, type: string, fields: Fields): string {
  const names = [...fields.keys()];
  const similar =
    names.find((each) => each.toLowerCase() === name.toLowerCase()) ?? nearest(name.slice(0, 64), names);
  const parent = names.find((each) => fieldsOf(fields.get(each)?.type ?? "")?.has(name));
  if (similar !== undefined) return `is not a field of ${type}; did you mean ${similar}?`;
  return `is not a field of ${type}; remove it, or ${parent === undefined ? "check its indentation" : `move it into ${parent}`}`;
}

/** Returns a copy of `value` without nulls, and without unknown, ignored and invalid fields. */
export function checkType(
  value: unknown,
  type: string,
  path: readonly PathKey[],
  findings: Findings,
): unknown {
  const refuse = refuseAt(findings, path);
  const fields = fieldsOf(type);
  if (fields === undefined) {
    const parsed = scalars[type]?.parse(value);
    if (parsed !== undefined) return parsed;
    const advice = type === "string" ? `, not ${describeType(value)}; put the value in quotes` : "";
    return refuse([], `must be ${scalars[type]?.expected}${advice}`);
  }
  if (!isMap(value)) return refuse([], `must be a map, not ${describeType(value)}`);
  return mapValues(value, (item, name) => {
    const field = fields.get(name);
    if (item === null || item === undefined || field?.type === "ignored") return undefined;
    if (field !== undefined) return checkField(item, field, [...path, name], findings);
    if (findings.unknownFields.length < messagesMax)
      findings.unknownFields.push({ path: [...path, name], message: describeUnknown(name, type, fields) });
    return undefined;
  });
}

function checkField(
  value: unknown,
  { shape, type }: Field,
  path: readonly PathKey[],
  findings: Findings,
): unknown {
  if (shape === "value" || shape === "pointer") return checkType(value, type, path, findings);
  const check = (item: unknown, key: PathKey): unknown => checkType(item, type, [...path, key], findings);
  if (shape === "map" && isMap(value))
    return mapValues(value, (item, key) => (item === null ? undefined : check(item, key)));
  if (shape === "list" && Array.isArray(value)) {
    // Kubernetes decodes a null item as the zero value of its type.
    const zero = fieldsOf(type) ? {} : type === "string" ? "" : 0;
    return value.map((item, index) => check(item ?? zero, index));
  }
  return refuseAt(findings, path)([], `must be a ${shape}, not ${describeType(value)}`);
}
