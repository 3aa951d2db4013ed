/**
 * Parses three forms that kubectl accepts and YAML 1.2 forbids: concatenated JSON objects, a quoted string or
 * flow collection that continues with too little indentation, and a comment directly after either. The text is
 * made valid by insertions, and positions still refer to the original.
 */
import { CST, Lexer } from "yaml";
import { parseDocuments } from "../../manifest/yaml/documents.ts";

type Parsed = ReturnType<typeof parseDocuments>;

interface Insertion {
  readonly offset: number;
  readonly text: string;
}

export function parseLeniently(
  source: string | Uint8Array,
  file: string | undefined,
  lengthMax: number,
): Parsed {
  const strict = parseDocuments(source, file, lengthMax);
  if (invalidCount(strict) === 0) return strict;
  let [text, copied] = ["", 0];
  const shifts: Shift[] = [];
  for (const insertion of insertionsFor(strict.text)) {
    text += strict.text.slice(copied, insertion.offset) + insertion.text;
    copied = insertion.offset;
    if (text.length > lengthMax) return strict;
    shifts.push({ from: text.length, by: text.length - copied });
  }
  if (shifts.length === 0) return strict;
  const lenient = parseDocuments(text + strict.text.slice(copied), file, lengthMax);
  if (lenient.unreadable !== undefined || invalidCount(lenient) >= invalidCount(strict)) return strict;
  return { ...lenient, placeAt: (offset) => strict.placeAt(offset - shiftAt(shifts, offset)) };
}

function invalidCount({ parsed }: Parsed): number {
  return parsed.filter(({ errors }) => errors.length > 0).length;
}

/** From offset `from` of the new text, `by` characters have been inserted in all. */
interface Shift {
  readonly from: number;
  readonly by: number;
}

function shiftAt(shifts: readonly Shift[], offset: number): number {
  let [low, high] = [0, shifts.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((shifts[middle]?.from ?? 0) <= offset) low = middle + 1;
    else high = middle;
  }
  return shifts[low - 1]?.by ?? 0;
}

function* insertionsFor(text: string): Generator<Insertion> {
  const isJson = /^\s*\{/.test(text);
  let tokens = tokensFrom(text, 0);
  let end = 0;
  for (let next = tokens.next(); next.done !== true; next = tokens.next()) {
    const { offset, token } = next.value;
    if (offset < end || !/^["'[{]/.test(token)) continue;
    if (isJson && end > 0 && text.slice(end, offset).trim() === "") yield { offset, text: "\n---\n" };
    end = endOfValue(text, offset);
    if (end < 0) return;
    const value = text.slice(offset, end);
    if (!isJson && value.includes("\n")) {
      const line = text.slice(text.lastIndexOf("\n", offset) + 1, offset + 1);
      const indentation = " ".repeat(line.search(/[^ -]/) + 1);
      for (const { index } of value.matchAll(/\n/g)) yield { offset: offset + index + 1, text: indentation };
      // The lexer may have ended the value too early, so restart it.
      tokens = tokensFrom(text, end);
    }
    if (text[end] === "#") yield { offset: end, text: " " };
  }
}

/** Returns the end of the quoted string or flow collection at `start`, or -1. Indentation does not matter. */
function endOfValue(text: string, start: number): number {
  let depth = 0;
  for (const { offset, token } of tokensFrom(text, start)) {
    if (token === "---") break;
    if (token === "[" || token === "{") depth += 1;
    if (token === "]" || token === "}") depth -= 1;
    if (depth === 0) return offset + token.length;
  }
  return -1;
}

/** Yields all tokens except plain and block scalars. */
function* tokensFrom(
  text: string,
  start: number,
): Generator<{ readonly offset: number; readonly token: string }, void> {
  let [offset, previous] = [start, ""];
  for (const token of new Lexer().lex(text.slice(start))) {
    if (token !== CST.DOCUMENT && token !== CST.SCALAR && token !== CST.FLOW_END) {
      if (previous !== CST.SCALAR) yield { offset, token };
      offset += token.length;
    }
    previous = token;
  }
}
