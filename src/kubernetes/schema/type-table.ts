/** The types of the Kubernetes API. scripts/generate-kubernetes-types.ts generates their table. */
import { gatewayKinds, gatewayTypes, gatewayVersion } from "./gateway-types.ts";
import table from "./types.json" with { type: "json" };

export interface FieldOptions {
  readonly required?: boolean;
  /** The values of an enum. */
  readonly values?: readonly string[];
  readonly default?: string | number;
  /** A strategic patch merges this list: maps by `mergeKey`, and scalars as a set. */
  readonly merge?: boolean;
  readonly mergeKey?: string;
  /** A strategic patch replaces this map. */
  readonly replace?: boolean;
  /** Client-side apply removes the keys of this map that the manifest lacks. */
  readonly retainKeys?: boolean;
  /** Server-side apply merges this list by these keys. Empty for a set of scalars. */
  readonly listKeys?: readonly string[];
  /** Server-side apply replaces this map, or each item of this list, as a whole. */
  readonly atomic?: boolean;
}

/** A field in types.json. The type's prefix is `[]` for a list, `{}` for a map, and `*` for a pointer. */
export type FieldRow = readonly [type: string, numbers: readonly number[], options?: FieldOptions];

export interface Field extends FieldOptions {
  /**
   * The type of the value, or of a collection's items: a name for `fieldsOf`, or one of string, boolean, int32,
   * int64, byte, Quantity, IntOrString, Time, MicroTime, object and ignored (a `status`, or `managedFields`).
   */
  readonly type: string;
  /** Only a `pointer` distinguishes an absent field from a zero value, such as 0, "" or an empty list. */
  readonly shape: "value" | "pointer" | "list" | "map";
  /** The protobuf field number, after the numbers of the enclosing messages that JSON inlines. */
  readonly numbers: readonly number[];
}

export type Fields = ReadonlyMap<string, Field>;

const shapes: Readonly<Record<string, Field["shape"]>> = { "[": "list", "{": "map", "*": "pointer" };

function parseRow([type, numbers, options]: FieldRow): Field {
  return { ...options, type: type.replace(/^\W+/, ""), shape: shapes[type.charAt(0)] ?? "value", numbers };
}

const kinds = new Map(Object.entries(table.kinds));
const types = new Map<string, Fields>(
  Object.entries(table.types as unknown as Record<string, Record<string, FieldRow>>).map(([type, rows]) => [
    type,
    new Map(Object.entries(rows).map(([name, row]) => [name, parseRow(row)])),
  ]),
);
for (const kind of gatewayKinds) kinds.set(`${gatewayVersion} ${kind}`, kind);
for (const [name, text] of Object.entries(gatewayTypes)) {
  const fields = text.split(" ").map((field) => {
    const [key = "", type = "string"] = field.replace("!", "").split(":");
    return [key, parseRow([type, [], { required: field.endsWith("!") }])] as const;
  });
  types.set(name, new Map(fields));
}

/** Returns the name of a kind's type, such as `Deployment`. */
export function typeOfKind(apiVersion: string, kind: string): string | undefined {
  return kinds.get(`${apiVersion} ${kind}`);
}

/** Returns the fields of a type such as `PodSpec`, or undefined for a scalar. */
export function fieldsOf(type: string): Fields | undefined {
  return types.get(type);
}

/** Describes a whole object as a field. A kind outside the table has no known fields. */
export function rootField({
  apiVersion,
  kind,
}: {
  readonly apiVersion: string;
  readonly kind: string;
}): Field {
  return { type: typeOfKind(apiVersion, kind) ?? "", shape: "value", numbers: [] };
}

/** Returns the field `name` of a field's value, or of its items if it is a list. */
export function childField(parent: Field | undefined, name: string): Field | undefined {
  return parent && fieldsOf(parent.type)?.get(name);
}

/** Returns whether Kubernetes treats a field with this value as absent. */
export function isZero(value: unknown, field: Field): boolean {
  if (field.shape === "list" || field.shape === "map") return Object.keys(value ?? {}).length === 0;
  return field.shape === "value" && !value;
}
