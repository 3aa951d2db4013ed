/**
 * The templates in the table of causes.
 * - `{name:kind}` is a field with a kind from `FieldTypes`. `{name}` has the kind `word`.
 * - `{name:is|are}` is one of the listed texts, and `{name:set}` is a phrase from a set in `rows/phrases.ts`.
 * - A final `[...]` is written only if its field has a value.
 */
import { phrases } from "./rows/phrases.ts";

type Phrases = Readonly<Record<string, readonly [stored: string, shown?: string]>>;
export type Values = Readonly<Record<string, string | number | undefined>>;

/** The value that a writer passes for each kind of field. */
export interface FieldTypes<Cause> {
  /** A text without spaces, such as a node's name. */
  word: string;
  number: number;
  /** A text that every viewer may read. */
  text: string;
  /** An error message that every viewer may read. The message may be a cause itself. */
  error: string;
  /** A program's output. Hidden from viewers, and so always the end of its template. */
  output: string;
  /** An error message that may quote a command. Hidden like `output`. */
  privateError: string;
  /** The names of other deployments. Each is hidden from callers without access to its namespace. */
  deployment: string;
  cause: Cause;
  /** The result of `joinCauses`. */
  causes: Cause;
  /** A cause that may be a `container-exit`. */
  exit: Cause;
}

type Alternatives<Text> = Text extends `${infer First}|${infer Rest}` ? First | Alternatives<Rest> : Text;
type ValueOf<Kind, Cause> = Kind extends keyof FieldTypes<Cause>
  ? FieldTypes<Cause>[Kind]
  : Kind extends keyof typeof phrases
    ? keyof (typeof phrases)[Kind]
    : Alternatives<Kind>;
type Placeholders<Text> = Text extends `${string}{${infer Field}}${infer Rest}`
  ? (Field extends `${infer Name}:${infer Kind}` ? [Name, Kind] : [Field, "word"]) | Placeholders<Rest>
  : never;

/** The fields of a template, with the types of their values. */
export type FieldsOf<Text, Cause> = Text extends `${infer Head}[${infer Tail}]`
  ? FieldsOf<Head, Cause> & {
      readonly [Field in Placeholders<Tail> as Field[0]]?: ValueOf<Field[1], Cause> | undefined;
    }
  : { readonly [Field in Placeholders<Text> as Field[0]]: ValueOf<Field[1], Cause> };

export interface Field {
  readonly name: string;
  readonly kind: string;
  /** The literal text between this field and the next. */
  readonly after: string;
}

/** A template in which the optional part and all phrases are resolved. */
export interface Form {
  readonly start: string;
  readonly fields: readonly Field[];
  /** The keys of the chosen phrases, by field name. */
  readonly chosen: Readonly<Record<string, string>>;
}

const placeholder = /\{(\w+)(?::([^}]+))?\}/g;
const optionalPart = /\[(.*\{(\w+).*)\]$/;
const phraseSets: ReadonlyMap<string, Phrases> = new Map(Object.entries(phrases));

/** Returns the phrases that a field of this kind selects from, if it selects any. */
export function phrasesOf(kind: string): Phrases | undefined {
  return kind.includes("|")
    ? Object.fromEntries(kind.split("|").map((text) => [text, [text] as const]))
    : phraseSets.get(kind);
}

export function fill(template: string, values: Values): string {
  return template
    .replace(optionalPart, (_all, part: string, name: string) => (values[name] === undefined ? "" : part))
    .replace(placeholder, (_all, name: string, kind: string = "word") => {
      const value = String(values[name]);
      return phraseSets.get(kind)?.[value]?.[0] ?? value;
    });
}

export function fieldsOf(template: string): readonly Field[] {
  const [, ...parts] = template.split(placeholder);
  return Array.from({ length: parts.length / 3 }, (_unused, at) => {
    const [name = "", kind = "word", after = ""] = parts.slice(3 * at);
    return { name, kind, after };
  });
}

export function formsOf(template: string, chosen: Form["chosen"] = {}): readonly Form[] {
  if (optionalPart.test(template))
    return ["$1", ""].flatMap((part) => formsOf(template.replace(optionalPart, part)));
  const fields = fieldsOf(template);
  for (const { name, kind } of fields) {
    const choices = phrasesOf(kind);
    if (choices !== undefined)
      return Object.entries(choices).flatMap(([key, [stored]]) =>
        formsOf(template.replace(`{${name}:${kind}}`, stored), { ...chosen, [name]: key }),
      );
  }
  return [{ start: template.split("{", 1).join(), fields, chosen }];
}

/**
 * Returns the fields' values if the form matches the whole text. A field ends at the first occurrence of the
 * text after it. Matching never backtracks, so it takes linear time.
 */
export function match(form: Form, text: string): Readonly<Record<string, string>> | undefined {
  const last = form.fields.at(-1);
  if (!text.startsWith(form.start) || !text.endsWith(last?.after ?? "")) return undefined;
  const values = { ...form.chosen };
  let start = form.start.length;
  for (const field of form.fields) {
    const end = field === last ? text.length - field.after.length : text.indexOf(field.after, start);
    const value = text.slice(start, end);
    if (end < start || !fits(field, value)) return undefined;
    values[field.name] = value;
    start = end + field.after.length;
  }
  return start === text.length ? values : undefined;
}

function fits({ kind, after }: Field, value: string): boolean {
  if (kind === "number") return /^-?[\d.]+$/.test(value);
  if (kind === "word") return value !== "" && !value.includes(" ") && !value.endsWith(":");
  // Quoted text follows a colon. A field that stops before the colon cannot take its end from a quote.
  return after === "" || mayQuote(kind) || !(value.includes(": ") || value.endsWith(":"));
}

/** Returns whether a field of this kind may contain other causes. */
export function mayQuote(kind: string): boolean {
  return ["cause", "causes", "exit", "error", "privateError"].includes(kind);
}
