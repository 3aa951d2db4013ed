/**
 * Types for the tables that define the manifest's fields. Each row fully describes one field: its syntax,
 * documentation, flags and names in other tools. The schema, `muster explain`, `muster run`, the Compose
 * reader and `muster plan` iterate over the rows, so a new field needs no change in them.
 */
import type * as v from "valibot";
import type { Outcome } from "../../model/outcome.ts";
import { field, type FieldDocs, type Written } from "../schemas/text-schemas.ts";

/** Parses and formats manifest values of one type. Common forms are in forms.ts. */
export interface Form<Value> {
  /** Parses the manifest value. The schema's default applies if the field is omitted. */
  readonly schema: v.GenericSchema<unknown, Value>;
  /**
   * Formats the value for a manifest. If the field has both a short string form and a map form, either may be
   * returned.
   */
  readonly write: (value: NonNullable<Value>) => Written | undefined;
  /**
   * Normalizes the value so that equivalent specs have equal hashes. Undefined if values need no
   * normalization.
   */
  readonly canonical?: (value: NonNullable<Value>) => Value;
}

/**
 * A flag of `muster run`. Its argument is written into a manifest; a flag without an argument writes `true`.
 */
export interface Flag {
  /** The usage string, such as `-u, --user <user>`. */
  readonly usage: string;
  readonly help: string;
  /** The member that the flag sets, if the field is a map. */
  readonly member?: string;
  /**
   * Set if the flag can be repeated. With `items`, each use appends to a list. With `lines`, each use is a
   * `NAME=value` entry, and the last one for a name wins. If undefined, the last use wins.
   */
  readonly repeats?: "items" | "lines";
  /**
   * Validates the argument early, so that the error can name the flag. The error is worded to follow the
   * value, as in "is not a port".
   */
  readonly check?: (text: string) => Outcome<unknown, string>;
  /**
   * Used instead of `check` if the argument must be converted, because the manifest has a different notation
   * than the flag.
   */
  readonly translate?: (text: string) => Outcome<Written, string>;
  readonly choices?: readonly string[];
  /** The default shown in the help. */
  readonly default?: string;
  /** The name of a mutually exclusive flag, without its hyphens. */
  readonly conflicts?: string;
  /** Equivalent Docker flags, each with the hint shown to a user who types it. */
  readonly others?: Readonly<Record<string, string>>;
}

/** A Compose service key whose value is copied to the manifest unchanged. */
export interface ComposeKey {
  readonly key: string;
  /**
   * The value's type: a boolean, a string or number, a list of strings, or a map that may be written as
   * `NAME=value` lines.
   */
  readonly as: "flag" | "text" | "texts" | "named";
}

export interface Field<Value> extends FieldDocs {
  /** The name in a manifest, if it differs from the key in the spec. */
  readonly name?: string;
  readonly form: Form<Value>;
  /** Set if init containers cannot have this field. */
  readonly notOfInit?: true;
  readonly flags: readonly Flag[];
  /**
   * The Compose key that is copied to this field. Undefined if Compose has no such key, or if code in
   * ../compose translates it.
   */
  readonly compose: ComposeKey | undefined;
  /**
   * Other names of the field in Kubernetes, Compose and Docker. Used only for suggestions in errors, never
   * accepted as input.
   */
  readonly otherNames?: readonly string[];
}

/** One row for every field of the type, in documentation order. */
export type Table<Shape> = { readonly [Key in keyof Shape & string]: Field<Shape[Key]> };

/** A field with its spec key and its manifest name. */
export interface Row extends Field<unknown> {
  /** The key in the spec. */
  readonly key: string;
  readonly name: string;
}

export type WrittenFields = { readonly [name: string]: Written | undefined };

export function rowsOf<Shape>(table: Table<Shape>): readonly Row[] {
  const fields: readonly [string, Field<unknown>][] = Object.entries(table);
  return fields.map(([key, one]) => ({ ...one, key, name: one.name ?? key }));
}

/** Returns the entries of the manifest schema for these rows. */
export function entriesOf(rows: readonly Row[]): Readonly<Record<string, v.GenericSchema>> {
  return Object.fromEntries(rows.map((row) => [row.name, field(row.form.schema, row)]));
}

/**
 * Builds a part of the spec from validated manifest fields, renaming each from its manifest name to its spec
 * key. `checked` must be the output of a schema built from the same table.
 */
export function readFields<Shape>(table: Table<Shape>, checked: Readonly<Record<string, unknown>>): Shape {
  const values = rowsOf(table).map(({ key, name }) => [key, checked[name]]);
  // The cast is safe: `Table` ties each row's schema to the type of its field, but the compiler loses that
  // link in a list of rows.
  return Object.fromEntries(values.filter(([, value]) => value !== undefined)) as Shape;
}

export function writtenFields<Shape extends object>(
  table: Table<Shape>,
  part: NoInfer<Shape>,
): WrittenFields {
  return Object.fromEntries(
    rowsOf(table).map(({ key, name, form }) => {
      const value: unknown = Reflect.get(part, key);
      return [name, value === undefined || value === null ? undefined : form.write(value)];
    }),
  );
}

/** Returns a copy with each field normalized. Properties without a row are unchanged. */
export function canonicalFields<Shape extends object, Base extends Shape>(
  table: Table<Shape>,
  base: Base,
): Base {
  const copy = { ...base };
  for (const { key, form } of rowsOf(table)) {
    const value: unknown = Reflect.get(base, key);
    if (value === undefined || value === null || form.canonical === undefined) continue;
    const canonical = form.canonical(value);
    if (canonical === undefined) Reflect.deleteProperty(copy, key);
    else Reflect.set(copy, key, canonical);
  }
  return copy;
}

/** Sorts the items listed in `order` first, in that order. The rest keep their relative order. */
export function inOrder<Item>(
  items: readonly Item[],
  order: readonly string[],
  nameOf: (item: Item) => string,
): readonly Item[] {
  const rank = (item: Item): number =>
    order.includes(nameOf(item)) ? order.indexOf(nameOf(item)) : order.length;
  return items.toSorted((a, b) => rank(a) - rank(b));
}
