/** Schema building blocks for values that arrive as strings, and the documentation attached to fields. */
import * as v from "valibot";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { describe } from "../validation/check.ts";
import { envNamePattern, listLengthMax, textLengthMax, invalidTextReason } from "../values/fields.ts";

/** A manifest value: a string, list or map. An undefined member is omitted. */
export type Written = string | readonly Written[] | { readonly [key: string]: Written | undefined };

/**
 * The documentation of a field in `muster explain` and the reference. The default value comes from the
 * schema.
 */
export interface FieldDocs {
  /** The type as shown to users, such as `duration` or `list of ports`. */
  readonly type: string;
  /** The description, in one or more sentences. */
  readonly meaning: string;
  /** An example value, as one line of YAML. */
  readonly example: string;
  /** Describes the default when no literal value expresses it. */
  readonly absent?: string;
}

/** Attaches documentation to a schema. */
export function field<const Schema extends v.GenericSchema>(schema: Schema, docs: FieldDocs) {
  return v.pipe(schema, v.metadata({ words: docs }));
}

/** States the input of a pipe that checks the input by hand. Only the JSON Schema reads it. */
export function withInput<const Schema extends v.GenericSchema>(schema: Schema, input: v.GenericSchema) {
  return v.pipe(schema, v.metadata({ input }));
}

export function expected(what: string) {
  return (issue: v.BaseIssue<unknown>): string => `expected ${what}, found ${describe(issue.input)}`;
}

export function textOf(what: string, lengthMax = textLengthMax) {
  return v.pipe(
    v.string(expected(what)),
    v.maxLength(lengthMax, `longer than ${lengthMax} characters`),
    plainText(),
  );
}

/** Rejects strings that cannot be passed to processes or peers: those with NUL or a lone surrogate. */
export function plainText() {
  return v.rawCheck<string>(({ dataset, addIssue }) => {
    const why = dataset.typed ? invalidTextReason(dataset.value) : undefined;
    if (why !== undefined) addIssue({ message: why });
  });
}

/**
 * Returns a schema for a string that `parse` converts. `what` describes the expected value in the error for a
 * non-string.
 */
export function parsedText<T>(what: string, parse: (text: string) => Outcome<T, string>) {
  return v.pipe(
    textOf(what),
    v.rawTransform<string, T>(({ dataset, addIssue, NEVER }) => {
      const outcome = parse(dataset.value);
      if (outcome.ok) return outcome.value;
      addIssue({ message: `${describe(dataset.value)} ${outcome.error}` });
      return NEVER;
    }),
  );
}

export function choice<const Options extends readonly string[]>(options: Options) {
  const list = `${options.slice(0, -1).join(", ")} or ${options.at(-1) ?? ""}`;
  return v.picklist(options, expected(list));
}

export function listOf<const Item extends v.GenericSchema>(what: string, item: Item, max = listLengthMax) {
  return v.pipe(v.array(item, expected(what)), v.maxLength(max, `more than ${max} items`));
}

/** Accepts a short-form string or a long-form map. Errors come from the schema of the form that was used. */
export function shortOrLong<const Short extends v.GenericSchema, const Long extends v.GenericSchema>(
  short: Short,
  long: Long,
) {
  return v.lazy((input: unknown): Short | Long => (typeof input === "string" ? short : long));
}

/** Builds the path for an issue that `rawCheck` or `rawTransform` finds in a nested value. */
export function issuePath(
  input: unknown,
  path: readonly (string | number)[],
): [v.IssuePathItem, ...v.IssuePathItem[]] | undefined {
  let parent = input;
  const items = path.map((key): v.IssuePathItem => {
    const member: unknown =
      typeof parent === "object" && parent !== null ? Reflect.get(parent, key) : undefined;
    const item: v.IssuePathItem = { type: "unknown", origin: "value", input: parent, key, value: member };
    parent = member;
    return item;
  });
  const [first, ...rest] = items;
  return first === undefined ? undefined : [first, ...rest];
}

export interface NamedTexts {
  /** The noun for an entry in error messages, such as `variable`. */
  readonly what: string;
  readonly pattern: RegExp;
  /** Validates each value. If undefined, any string is accepted. */
  readonly parse?: NamedParser;
  /** All values that `parse` accepts, for the JSON Schema. */
  readonly choices?: readonly string[];
}

/** Returns the canonical form of an entry's value, or an error message. */
export type NamedParser = (name: string, value: string) => Outcome<string, string>;

export const variableNames: NamedTexts = { what: "variable", pattern: envNamePattern };

/** Describes a value without quoting it, because a misplaced string may be a password. */
function withoutValue(found: unknown): string {
  return typeof found === "string" && found !== "" ? "text" : describe(found);
}

/** Returns a schema for a map of strings or a list of `NAME=value` lines. The output is sorted by name. */
export function namedTexts(names: NamedTexts) {
  return namedValues<never>(names, () => undefined);
}

/**
 * Like `namedTexts`, but a map may also hold non-string values. `parseOther` returns undefined for values
 * that it does not recognize, and `otherInputs` describes the others for the JSON Schema.
 */
export function namedValues<Other>(
  { what, pattern, choices, parse = (_name, value) => ok(value) }: NamedTexts,
  parseOther: (value: unknown) => Outcome<Other, string> | undefined,
  otherInputs: readonly v.GenericSchema[] = [],
) {
  const inputs = choices === undefined ? [v.string(), v.null(), ...otherInputs] : [v.picklist(choices)];
  return v.pipe(
    withInput(
      v.union(
        [v.array(v.unknown()), v.record(v.string(), v.unknown())],
        ({ input }) => `expected a map, or a list of NAME=value, found ${withoutValue(input)}`,
      ),
      v.union([v.record(v.string(), v.union(inputs)), v.array(v.string())]),
    ),
    v.rawTransform<unknown[] | Record<string, unknown>, Readonly<Record<string, string | Other>>>(
      ({ dataset, addIssue }) => {
        const values = new Map<string, string | Other>();
        const input = dataset.value;
        const fail = (key: string | number, value: unknown, message: string): void => {
          const path = issuePath(input, [key]);
          addIssue({ message, input: value, ...omitUndefined({ path }) });
        };
        const add = (name: string, value: string, key: string | number): void => {
          if (!pattern.test(name)) fail(key, value, `${describe(name)} is not a valid ${what} name`);
          else if (values.has(name)) fail(key, value, `${name} is set a second time`);
          else if (value.length > textLengthMax) fail(key, value, `longer than ${textLengthMax} characters`);
          else {
            const why = invalidTextReason(value);
            const outcome = why === undefined ? parse(name, value) : refused(why);
            if (outcome.ok) values.set(name, outcome.value);
            else fail(key, value, outcome.error);
          }
        };
        if (Array.isArray(input))
          input.forEach((line: unknown, index) => {
            const at = typeof line === "string" ? line.indexOf("=") : -1;
            if (typeof line !== "string" || at < 0)
              fail(index, line, `expected NAME=value, found ${withoutValue(line)}`);
            else add(line.slice(0, at), line.slice(at + 1), index);
          });
        else
          for (const [name, value] of Object.entries(input)) {
            if (value === null) add(name, "", name);
            else if (typeof value === "string") add(name, value, name);
            else {
              const other = parseOther(value) ?? refused(`expected text, found ${describe(value)}`);
              if (!other.ok) fail(name, value, other.error);
              else if (pattern.test(name)) values.set(name, other.value);
              else add(name, "", name);
            }
          }
        return Object.fromEntries([...values].sort(([a], [b]) => (a < b ? -1 : 1)));
      },
    ),
  );
}
