/** Parser for `.env` and `env_file` files. Error messages never include values. */
import type { Lookup } from "./tree.ts";
import { interpolate } from "./variables.ts";

export interface EnvFault {
  readonly line: number;
  readonly message: string;
}

export interface UnsetVariable {
  readonly line: number;
  readonly name: string;
  /** The variable that the line sets. */
  readonly usedBy: string;
  /** The line is a name without a value. */
  readonly isBare: boolean;
}

export interface EnvValues {
  readonly values: ReadonlyMap<string, string>;
  readonly faults: readonly EnvFault[];
  /** Variables that the lines use, and that have no value or default. */
  readonly unset: readonly UnsetVariable[];
}

const lineSyntaxHint = "a line must be NAME=value, a name alone, or a comment that begins with #";

/**
 * Parses an env file. A bare name takes its value from `lookup`. Variables in values are resolved from
 * `lookup`, then from earlier lines, then from `earlier` files. With `keepsCr`, a quoted value keeps its CRLF line
 * endings, as in Compose. Deployed specs depend on the default, which converts them to LF.
 */
export function parseEnvLines(
  text: string,
  lookup: Lookup,
  earlier: Lookup = () => undefined,
  keepsCr = false,
): EnvValues {
  const values = new Map<string, string>();
  const faults: EnvFault[] = [];
  const unset: UnsetVariable[] = [];
  const lines = keepsCr && text.includes("\n") ? text : text.replaceAll(/\r\n?/g, "\n");
  const source = lines.replace(/^\ufeff/, "");
  const known: Lookup = (name) => lookup(name) ?? values.get(name) ?? earlier(name);
  let at = 0;
  let line = 1;
  while (at < source.length) {
    const statement = readStatement(source, at, known);
    if ("message" in statement) faults.push({ line, message: statement.message });
    else if (statement.value !== undefined) values.set(statement.name, statement.value);
    if ("unset" in statement)
      for (const name of statement.unset)
        unset.push({ line, name, usedBy: statement.name, isBare: statement.value === undefined });
    for (let next = at; next < statement.end; next += 1) if (source[next] === "\n") line += 1;
    at = statement.end;
  }
  return { values, faults, unset };
}

/** Parses a file with `format: raw`, where quotes and dollar signs are literal. */
export function parseRawLines(text: string, lookup: Lookup): EnvValues {
  const values = new Map<string, string>();
  for (const line of text.replace(/^\ufeff/, "").split(/\r\n?|\n/)) {
    if (/^\s*(#|$)/.test(line)) continue;
    const at = line.indexOf("=");
    const value = at < 0 ? lookup(line.trim()) : line.slice(at + 1);
    if (value !== undefined) values.set((at < 0 ? line : line.slice(0, at)).trim(), value);
  }
  return { values, faults: [], unset: [] };
}

type Statement =
  /** A parsed line. If `value` is undefined, the line sets no variable. */
  | { readonly name: string; readonly value: string | undefined; readonly end: number }
  | {
      readonly name: string;
      readonly value: string | undefined;
      readonly end: number;
      readonly unset: readonly string[];
    }
  | { readonly message: string; readonly end: number };

function readStatement(source: string, start: number, lookup: Lookup): Statement {
  const end = endOfLine(source, start);
  const line = source.slice(start, end);
  if (/^\s*(#|$)/.test(line)) return { name: "", value: undefined, end: end + 1 };
  const [head = "", name = "", sign = ""] =
    /^\s*(?:export\s+)?([\p{L}\p{N}_.\-[\]]+)[^\S\n]*([=:]|$)/u.exec(line) ?? [];
  if (head === "")
    return { message: `this line does not start with a variable name: ${lineSyntaxHint}`, end: end + 1 };
  if (sign === "")
    return { name, value: lookup(name), end: end + 1, unset: lookup(name) === undefined ? [name] : [] };
  const from = start + head.length + (/^[^\S\n]*/.exec(line.slice(head.length))?.[0].length ?? 0);
  const quote = source[from];
  if (quote === '"' || quote === "'") return quoted(source, from, name, lookup);
  const value = source.slice(from, end).replace(/ #.*$/s, "").trimEnd();
  return filled(name, value, end + 1, lookup);
}

/** Reads a quoted value, which may span several lines. */
function quoted(source: string, open: number, name: string, lookup: Lookup): Statement {
  const quote = source[open];
  let close = open + 1;
  while (close < source.length && source[close] !== quote) close += source[close] === "\\" ? 2 : 1;
  if (close >= source.length)
    return {
      message: `the value of ${name} begins with ${quote === '"' ? "a double" : "a single"} quote that is never closed`,
      end: endOfLine(source, open) + 1,
    };
  const end = endOfLine(source, close);
  if (!/^\s*(#|$)/.test(source.slice(close + 1, end)))
    return { message: `unexpected text after the closing quote of ${name}`, end: end + 1 };
  const inside = source.slice(open + 1, close);
  if (quote === "'") return { name, value: inside.replaceAll("\\'", "'"), end: end + 1 };
  return filled(name, withoutEscapes(inside), end + 1, lookup);
}

function filled(name: string, value: string, end: number, lookup: Lookup): Statement {
  const text = interpolate(value, lookup);
  // The original error is dropped, because it may quote the value.
  if (!text.ok)
    return {
      message: `the value of ${name} has a variable that cannot be interpolated: check for invalid \${...} syntax, a required variable that is unset or empty, or an expansion that is too long or too deeply nested`,
      end,
    };
  return { name, value: text.value.text, end, unset: text.value.unset };
}

const escapes: Readonly<Record<string, string>> = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
  // `\$` becomes `$$`, which the later interpolation turns into a literal dollar sign.
  $: "$$",
  '"': '"',
  "\\": "\\",
};

function withoutEscapes(text: string): string {
  return text.replace(/\\(?:0(\d{1,3})|([abfnrtv$"\\]))/g, (all, octal: string | undefined, char = "") => {
    if (octal === undefined) return escapes[String(char)] ?? all;
    return /^[0-7]{3}$/.test(octal) ? String.fromCharCode(Number.parseInt(octal, 8)) : all;
  });
}

function endOfLine(source: string, at: number): number {
  const end = source.indexOf("\n", at);
  return end < 0 ? source.length : end;
}
