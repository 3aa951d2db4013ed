/**
 * A row of the tables in this folder says all that the edge knows of one field: how a manifest writes it, its manual, its flags
 * and what others call it. The schema, the manual, `muster run`, Compose files and `plan` go through the rows, and name no field.
 */
import type * as v from "valibot";
import type { Outcome } from "../../model/outcome.ts";
import { field, type FieldWords, type Written } from "../schemas/text-schemas.ts";

/** How a manifest writes values of one type. The usual forms are in forms.ts. */
export interface Form<Value> {
  /** From what is written to the value. Its default stands for a field that is left out. */
  readonly schema: v.GenericSchema<unknown, Value>;
  /** The other way round, in the one long form. */
  readonly write: (value: NonNullable<Value>) => Written | undefined;
  /** One value for each meaning, so that equal specs have equal hashes. Undefined: no two values mean the same. */
  readonly canonical?: (value: NonNullable<Value>) => Value;
}

/** A flag of `muster run`. It writes its text into a manifest, or `true` where it takes none. */
export interface Flag {
  /** `-u, --user <user>`. */
  readonly usage: string;
  readonly help: string;
  /** Of a field that is a map: the member that the flag sets. */
  readonly member?: string;
  /** Each use adds an item to a list; of `NAME=value` lines with one name the last counts. Undefined: the last use counts. */
  readonly repeats?: "items" | "lines";
  /** Refuses a text while the flag is known that has it; the error is a phrase without a subject. */
  readonly check?: (text: string) => Outcome<unknown, string>;
  /** In place of `check`, where a manifest writes it otherwise. */
  readonly translate?: (text: string) => Outcome<Written, string>;
  readonly choices?: readonly string[];
  /** Shown by the help. */
  readonly default?: string;
  /** A flag that cannot stand beside it, without its hyphens. */
  readonly conflicts?: string;
  /** Docker's flags for the same purpose, and what somebody is told who types one. */
  readonly others?: Readonly<Record<string, string>>;
}

/** A key of a Compose service whose value a manifest takes as it is. */
export interface ComposeKey {
  readonly key: string;
  /** True or false, a text or number, a list of texts, or a map that may be written as `NAME=value` lines. */
  readonly as: "flag" | "text" | "texts" | "named";
}

export interface Field<Value> extends FieldWords {
  /** In a manifest; undefined: as in the spec. */
  readonly name?: string;
  readonly form: Form<Value>;
  /** Only a container that goes on running has it. */
  readonly notOfInit?: true;
  readonly flags: readonly Flag[];
  /** Undefined: Compose has no key for it, or one that compose/ translates. */
  readonly compose: ComposeKey | undefined;
  /** What Kubernetes, Compose and Docker call it, beside the key above: named in errors, never understood. */
  readonly otherNames?: readonly string[];
}

/** A row for every field of the type, in the order of the manual. */
export type Table<Shape> = { readonly [Key in keyof Shape & string]: Field<Shape[Key]> };

/** A field with both of its names. */
export interface Row extends Field<unknown> {
  /** In the spec. */
  readonly key: string;
  readonly name: string;
}

export type WrittenFields = { readonly [name: string]: Written | undefined };

export function rowsOf<Shape>(table: Table<Shape>): readonly Row[] {
  const fields: readonly [string, Field<unknown>][] = Object.entries(table);
  return fields.map(([key, one]) => ({ ...one, key, name: one.name ?? key }));
}

/** For the schema of a manifest. */
export function entriesOf(rows: readonly Row[]): Readonly<Record<string, v.GenericSchema>> {
  return Object.fromEntries(rows.map((row) => [row.name, field(row.form.schema, row)]));
}

/** `checked` has come out of a schema with the table's entries. */
export function readFields<Shape>(table: Table<Shape>, checked: Readonly<Record<string, unknown>>): Shape {
  const values = rowsOf(table).map(({ key, name }) => [key, checked[name]]);
  // `Table` holds each row's schema to the type of its field; the compiler loses that on the way through a list.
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

/** What has no row stays as it is. */
export function canonicalFields<Shape extends object, Whole extends Shape>(
  table: Table<Shape>,
  whole: Whole,
): Whole {
  const copy = { ...whole };
  for (const { key, form } of rowsOf(table)) {
    const value: unknown = Reflect.get(whole, key);
    if (value === undefined || value === null || form.canonical === undefined) continue;
    const canonical = form.canonical(value);
    if (canonical === undefined) Reflect.deleteProperty(copy, key);
    else Reflect.set(copy, key, canonical);
  }
  return copy;
}

/** Those that `order` names come first, as it has them; the others keep their order. */
export function inOrder<Item>(
  items: readonly Item[],
  order: readonly string[],
  nameOf: (item: Item) => string,
): readonly Item[] {
  const rank = (item: Item): number =>
    order.includes(nameOf(item)) ? order.indexOf(nameOf(item)) : order.length;
  return items.toSorted((a, b) => rank(a) - rank(b));
}
