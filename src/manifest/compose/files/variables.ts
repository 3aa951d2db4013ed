/** Interpolates `$NAME` and `${NAME...}` in a string, as Compose does. */
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { notEmptyMark, referencedBy } from "../secrets/references.ts";
import type { Lookup, Variable } from "./tree.ts";

export interface FilledText {
  readonly text: string;
  /** The variables that were substituted. */
  readonly values: readonly Variable[];
  /** The variables that had neither a value nor a default. */
  readonly unset: readonly string[];
}

/**
 * Maximum length of an interpolated string in UTF-16 units. Variables that refer to each other can grow
 * exponentially.
 */
export const filledLengthMax = 256 * 1024;
const depthMax = 16;

const named = /^[A-Za-z_][A-Za-z0-9_]*/;

/** Interpolates the string. The error never contains a variable's value. */
export function interpolate(text: string, lookup: Lookup): Outcome<FilledText, string> {
  if (!text.includes("$")) return ok({ text, values: [], unset: [] });
  const filler = new Interpolator(lookup);
  const filled = filler.fill(text, 0);
  return filled.ok ? ok({ text: filled.value, values: filler.values, unset: filler.unset }) : filled;
}

class Interpolator {
  readonly values: Variable[] = [];
  readonly unset: string[] = [];
  readonly #lookup: Lookup;

  constructor(lookup: Lookup) {
    this.#lookup = lookup;
  }

  fill(text: string, depth: number): Outcome<string, string> {
    if (depth > depthMax) return refused(`variables are nested more than ${depthMax} deep`);
    let filled = "";
    let at = 0;
    while (at < text.length) {
      const dollar = text.indexOf("$", at);
      if (dollar < 0) break;
      filled += text.slice(at, dollar);
      const next = text[dollar + 1];
      if (next === "$") {
        filled += "$";
        at = dollar + 2;
        continue;
      }
      if (next === "{") {
        const end = endOfBraces(text, dollar + 1);
        if (end === undefined) return refused("${ has no closing }; write $$ for a literal dollar sign");
        const value = this.#braced(text.slice(dollar + 2, end), depth);
        if (!value.ok) return value;
        filled += value.value;
        at = end + 1;
      } else {
        const name = named.exec(text.slice(dollar + 1, dollar + 257))?.[0] ?? "";
        // A dollar sign that is not followed by a name is literal.
        filled += name === "" ? "$" : this.#valueOf(name);
        at = dollar + 1 + name.length;
      }
      if (filled.length > filledLengthMax)
        return refused(
          `the value is longer than ${filledLengthMax / 1024} Ki characters after interpolation`,
        );
    }
    return ok(filled + text.slice(at));
  }

  /** Evaluates the expression between `${` and `}`. */
  #braced(inside: string, depth: number): Outcome<string, string> {
    const name = named.exec(inside)?.[0] ?? "";
    const [operator = "", colon = "", sign = ""] = /^(:?)([-?+])/.exec(inside.slice(name.length)) ?? [];
    if (name === "" || (operator === "" && name !== inside))
      return refused(
        `\${${shortened(inside)}} is not a valid variable: use \${NAME}, \${NAME:-default}, \${NAME:?message} or \${NAME:+value}`,
      );
    const word = inside.slice(name.length + operator.length);
    const value = this.#lookup(name);
    const isThere = value !== undefined && (colon === "" || value !== "");
    const secret = colon !== "" && sign !== "?" && word !== "" ? referencedBy(value) : undefined;
    const mark = secret === undefined ? "" : notEmptyMark(secret);
    if (sign === "+") return isThere ? this.fill(mark + word, depth + 1) : ok("");
    if (isThere || sign === "") return ok(mark + this.#valueOf(name));
    if (sign === "-") return this.fill(word, depth + 1);
    const why = value === undefined ? "is not set" : "is empty";
    return refused(`the variable ${name} ${why}${word === "" ? "" : `: ${word}`}`);
  }

  #valueOf(name: string): string {
    const value = this.#lookup(name);
    if (value === undefined) this.unset.push(name);
    else this.values.push({ name, value });
    return value ?? "";
  }
}

/**
 * Returns the index of the brace that closes the one at `open`. Braces nest, as in `${A:-{}}`. If they are
 * unbalanced, uses the last `}` of the line.
 */
function endOfBraces(text: string, open: number): number | undefined {
  let depth = 0;
  for (let at = open; at < text.length; at += 1) {
    const char = text[at];
    if (char === "{") depth += 1;
    else if (char === "}") {
      depth -= 1;
      if (depth === 0) return at;
    }
  }
  const endOfLine = text.indexOf("\n", open);
  const last = text.lastIndexOf("}", endOfLine < 0 ? text.length : endOfLine);
  return last > open ? last : undefined;
}

function shortened(text: string): string {
  return text.length > 40 ? `${text.slice(0, 40)}...` : text;
}
