/**
 * Adjusts outgoing values to the bounds of their schemas. A machine fills some fields from its environment, such
 * as an error from a runtime or the size of a file system, and one value out of bounds makes the receiver reject
 * the whole message.
 *
 * Only the schemas that `withFit` marks are adjusted. A shortened name or a rounded index would mean something else.
 */
import type * as v from "valibot";

/** Returns the same value if it needs no change. Never modifies its argument. */
type Fit = (value: unknown) => unknown;

/** The properties through which valibot's schemas refer to their parts. A pipe has those of its first schema. */
interface Parts {
  readonly type: string;
  readonly fit?: Fit;
  readonly wrapped?: Parts;
  readonly entries?: Readonly<Record<string, Parts>>;
  readonly item?: Parts;
  readonly items?: readonly Parts[];
  readonly value?: Parts;
  readonly key?: unknown;
  readonly options?: readonly Parts[];
  readonly literal?: unknown;
}

const fits = new WeakMap<Parts, Fit | undefined>();

/** Marks a schema. `fit` returns the nearest value that the schema accepts. */
export function withFit<Schema extends v.GenericSchema>(schema: Schema, fit: Fit): Schema {
  return Object.assign(schema, { fit });
}

/** Returns `value` with every marked field within its bounds. Visits only the paths to such fields. */
export function fitted<Value>(schema: v.GenericSchema, value: Value): Value {
  const fit = fitOf(schema);
  return fit === undefined ? value : (fit(value) as Value);
}

function fitOf(schema: Parts): Fit | undefined {
  if (!fits.has(schema)) fits.set(schema, schema.fit ?? compile(schema));
  return fits.get(schema);
}

function compile({ type, wrapped, entries, item, items, value, key, options = [] }: Parts): Fit | undefined {
  if (wrapped !== undefined) return fitOf(wrapped);
  if (type === "variant") return variantFit(String(key), options);
  const each = item ?? value;
  if (each !== undefined) {
    const fit = fitOf(each);
    return fit && ((all) => withMembers(all, isObject(all) ? Object.keys(all).map((at) => [at, fit]) : []));
  }
  const members = Object.entries(entries ?? items ?? {}).flatMap(([name, member]: [string, Parts]) => {
    const fit = fitOf(member);
    return fit === undefined ? [] : [[name, fit] as const];
  });
  return members.length === 0 ? undefined : (all) => withMembers(all, members);
}

function variantFit(key: string, options: readonly Parts[]): Fit | undefined {
  const byTag = new Map<unknown, Fit>();
  for (const option of options) {
    const [fit, tag] = [fitOf(option), option.entries?.[key]];
    if (fit !== undefined) for (const literal of tag?.options ?? [tag?.literal]) byTag.set(literal, fit);
  }
  if (byTag.size === 0) return undefined;
  return (value) => (isObject(value) ? (byTag.get(value[key])?.(value) ?? value) : value);
}

/** Returns the object or array, or a copy of it if a member changes. */
function withMembers(all: unknown, members: readonly (readonly [string, Fit])[]): unknown {
  if (!isObject(all)) return all;
  let copy: object | undefined;
  for (const [name, fit] of members) {
    const after = fit(all[name]);
    if (!Object.is(after, all[name]))
      copy = Object.assign(copy ?? (Array.isArray(all) ? [...all] : { ...all }), { [name]: after });
  }
  return copy ?? all;
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}
