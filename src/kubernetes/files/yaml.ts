/** Reads YAML or JSON with the result that kubectl gets. */
import { Lexer, type Scalar } from "yaml";
import { readText } from "../../manifest/yaml/decoding.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Fault } from "../../manifest/yaml/source.ts";
import { treesOf } from "../../manifest/yaml/tree-reader.ts";
import { placeOf, plainValue, type Origin, type Tree, type TreeSource } from "../../manifest/yaml/tree.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { parseLeniently } from "./lenient-syntax.ts";
import { typedScalar, type TypedScalar } from "./scalars.ts";

interface Typed {
  readonly typed: TypedScalar;
}

export type TypedTree = Tree<TreeSource, Typed>;

const lengthMax = 8 * 1024 * 1024;
/** Limits after aliases are expanded. A small file has a lower limit on values, so that a bomb costs little. */
const [valuesMin, valuesMax, expandedLengthMax] = [50_000, 500_000, 2 * lengthMax];
/** The parser needs up to 1 KB for each token. A line of a manifest has about eight tokens. */
const tokensMax = 500_000;
const depthMax = 100;
const messagesMax = 100;

export interface YamlFile {
  /** The documents that are not empty. */
  readonly trees: readonly TypedTree[];
  readonly errors: readonly Fault[];
  readonly notes: readonly Fault[];
}

export function readYaml(source: string | Uint8Array, file: string | undefined): YamlFile {
  const line = lineOfExcessToken(source);
  if (line !== undefined) {
    const message = `the file has more than ${tokensMax} YAML tokens; split it`;
    return { trees: [], errors: [{ ...omitUndefined({ file }), line, column: 1, message }], notes: [] };
  }
  const { parsed, placeAt, unreadable } = parseLeniently(source, file, lengthMax);
  const errors: Fault[] = unreadable === undefined ? [] : [unreadable];
  const notes: Fault[] = [];
  const add = (list: Fault[], at: Origin, message: string): void => {
    if (list.length < messagesMax) list.push({ ...placeOf(at), message });
  };
  const budget = { values: Math.min(valuesMin + source.length, valuesMax) };
  let length = 0;
  const scalar = (node: Scalar, at: Origin): Typed & { readonly value: string } => {
    const typed = typedScalar(node);
    const value = String(typed);
    if (Number.isNaN(typed)) add(errors, at, "a number must be finite; for a string, add quotes");
    length += value.length;
    if (length > expandedLengthMax && budget.values > 0) {
      budget.values = 0;
      add(errors, at, "the file is larger than 16 MiB after aliases are expanded");
    }
    return { value, typed };
  };
  const trees = treesOf<TreeSource, Typed>(parsed, {
    source: { placeAt },
    budget,
    depthMax,
    mergeKeys: "in-order",
    refuse: (at, message) => add(errors, at, message),
    scalar,
    key: (node, at) => scalar(node, at).value,
    tag(tag, at) {
      if (tag.startsWith("!"))
        add(notes, at, "the YAML tag is ignored; a string that starts with ! needs quotes");
      return undefined;
    },
    onDuplicate: (at) => add(notes, at, "duplicate key; the last value is used"),
  });
  return { trees: trees.filter(({ kind }) => kind !== "nothing"), errors, notes };
}

/** Returns the line at which the text exceeds `tokensMax`, if it does. The lexer needs no memory per token. */
function lineOfExcessToken(source: string | Uint8Array): number | undefined {
  let [count, line] = [0, 1];
  for (const token of new Lexer().lex(readText(source).text)) {
    if (++count > tokensMax) return line;
    for (let at = token.indexOf("\n"); at >= 0; at = token.indexOf("\n", at + 1)) line++;
  }
  return undefined;
}

export function valueOf(tree: TypedTree): unknown {
  return plainValue<Typed>(tree, ({ typed }) => typed);
}

/** Parses exactly one document, such as a request's body. An error message begins with its line. */
export function parseYamlValue(source: string | Uint8Array): Outcome<unknown, string> {
  const { trees, errors } = readYaml(source, undefined);
  const [[tree], [error]] = [trees, errors];
  if (error !== undefined) return refused(`line ${error.line}: ${error.message}`);
  if (tree === undefined || trees.length > 1)
    return refused(`line 1: expected one YAML document, but found ${trees.length}`);
  return ok(valueOf(tree));
}
