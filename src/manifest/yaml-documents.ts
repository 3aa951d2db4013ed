/** A text as documents of YAML or JSON: what all who read such files do first. */
import {
  isAlias,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  LineCounter,
  parseAllDocuments,
  type Alias,
  type Document,
  type Node,
  type Scalar,
  type YAMLError,
} from "yaml";
import type { FilePlace } from "../model/problem.ts";
import { readText } from "./plain-text.ts";

/** Longest text that is read, in UTF-16 units. */
export const sourceLengthMax = 1024 * 1024;

/** The parser's documents, each with its own faults of syntax; or why there is nothing to parse. */
export function parseDocuments(
  source: string | Uint8Array,
  file: string | undefined,
): {
  readonly parsed: readonly Document[];
  readonly placeAt: (offset: number) => FilePlace;
  readonly unreadable: (FilePlace & { readonly message: string }) | undefined;
} {
  const lines = new LineCounter();
  const placeAt = (offset: number): FilePlace => {
    const { line, col } = lines.linePos(offset);
    // An empty text has no line for the counter to find.
    return { ...(file === undefined ? {} : { file }), line: Math.max(1, line), column: Math.max(1, col) };
  };
  const nothing = (offset: number, message: string) => ({
    ...{ parsed: [], placeAt },
    unreadable: { ...placeAt(offset), message },
  });
  if (source.length > sourceLengthMax) return nothing(0, "the file is larger than 1 MiB");
  const { text: written, unreadable } = readText(source);
  const text = withPlainLines(written);
  if (unreadable !== undefined) {
    // The parser, which counts the lines, never sees it.
    lines.addNewLine(0);
    for (const { index } of text.matchAll(/\n/g)) lines.addNewLine(index + 1);
    return nothing(unreadable.offset, unreadable.message);
  }
  try {
    const parsed = parseAllDocuments(text, {
      schema: "failsafe",
      lineCounter: lines,
      prettyErrors: false,
      // It compares each key with all before it; who reads the values finds those that stand twice.
      uniqueKeys: false,
      logLevel: "silent",
    });
    for (const document of parsed) {
      for (const error of document.errors) nameOddSpace(error, text);
      document.errors = withBareSchedulesNamed(document.errors, text);
    }
    return { parsed: [...parsed], placeAt, unreadable: undefined };
  } catch (error) {
    // The parser recurses: nesting thousands deep exhausts its stack.
    if (!(error instanceof RangeError)) throw error;
    return nothing(0, "the file is nested too deeply");
  }
}

/** Text that was copied from a page or a chat has spaces that look like others and that YAML takes for letters. */
function nameOddSpace(error: YAMLError, text: string): void {
  const start = text.lastIndexOf("\n", error.pos[0] - 1) + 1;
  if (/^[^#"'\n]*[\u00a0\u2000-\u200b\u202f\u3000]/.test(text.slice(start, start + 1_000)))
    error.message = "a space in this line is none for YAML, but a no-break or wide one: type it anew";
}

/** As a crontab has it, a schedule is an alias or reserved to YAML, which complains of each star. One fault a line is left. */
function withBareSchedulesNamed(errors: readonly YAMLError[], text: string): YAMLError[] {
  const named = new Set<number>();
  return errors.filter((error) => {
    const start = text.lastIndexOf("\n", error.pos[0] - 1) + 1;
    if (!/^[^#\n]*\bschedule: +[*@]/.test(text.slice(start, start + 1_000))) return true;
    if (named.has(start)) return false;
    named.add(start);
    error.message = 'a schedule that begins with * or @ needs quotes: schedule: "*/10 * * * *"';
    return true;
  });
}

/** Lines may end in CR alone (YAML 1.2, 5.4), and each document may begin with a byte-order mark (5.2); the parser knows neither. */
function withPlainLines(text: string): string {
  return text.replaceAll(/\r(?!\n)/g, "\n").replaceAll(/^\ufeff/gm, "");
}

export function isEmpty(node: Node): boolean {
  return isScalar(node) && node.type === "PLAIN" && node.source === "";
}

/** `null`, `~` and nothing at all, where no tag says otherwise. */
export function isNull({ tag, type, source = "" }: Scalar): boolean {
  if (tag?.startsWith("tag:yaml.org,2002:") === true) return tag === "tag:yaml.org,2002:null";
  return type === "PLAIN" && /^(|~|null|Null|NULL)$/.test(source);
}

/** What keeps a document from being read, and its tags, which do not. */
export function partitionedFaults(document: Document): readonly [readonly YAMLError[], readonly YAMLError[]] {
  const all = faultsOfSyntax(document);
  const isTag = ({ code }: YAMLError): boolean => code === "TAG_RESOLVE_FAILED";
  return [all.filter((error) => !isTag(error)), all.filter(isTag)];
}

/** A parser that ran out of stack complains of every level on its way back: the first word is enough. */
function faultsOfSyntax({ errors, warnings }: Document): readonly YAMLError[] {
  const exhausted = errors.find(({ code }) => code === "RESOURCE_EXHAUSTION");
  return exhausted === undefined ? [...errors, ...warnings] : [exhausted];
}

/** Without the name: it may be a password that begins so. */
export const unknownAnchor =
  "no anchor of this name stands before it; a text that begins with * needs quotes";

export function syntaxMessage({ code, message }: YAMLError): string {
  switch (code) {
    case "RESOURCE_EXHAUSTION":
      return "the file is nested too deeply";
    case "TAB_AS_INDENT":
      return "a tab cannot indent; use spaces";
    default:
      if (message.startsWith("All mapping items must"))
        return "this key begins further left or right than the others of its map";
      if (message.startsWith("Nested mappings are not allowed in compact"))
        return "a text with a colon and a space in it needs quotes";
      if (/^Implicit (map )?keys need/.test(message))
        return "a colon and a space are missing behind a key, as in NAME: value";
      // What stands there may be a password.
      return (message.split("\n", 1)[0] ?? message).replace(/(?<=extra characters): .*/, "");
  }
}

/** What each alias stands for, which is the last of its name before it, and what none stands for. */
export function anchorsOf(document: Document): {
  readonly targets: ReadonlyMap<Alias, Node>;
  readonly unused: ReadonlySet<Node>;
} {
  const anchors = new Map<string, Anchored>();
  const targets = new Map<Alias, Node>();
  const unused = new Set<Anchored>();
  // In the order of the text. The parser's own walk takes time by the square of the depth.
  const rest: unknown[] = [document.contents];
  while (rest.length > 0) {
    const node = rest.pop();
    if (isAlias(node)) {
      const target = anchors.get(node.source);
      if (target === undefined) continue;
      targets.set(node, target);
      unused.delete(target);
      continue;
    }
    if (isAnchored(node)) {
      anchors.set(node.anchor, node);
      unused.add(node);
    }
    if (isPair(node)) rest.push(node.value, node.key);
    else if (isMap(node) || isSeq(node)) for (const item of node.items.toReversed()) rest.push(item);
  }
  return { targets, unused };
}

type Anchored = Node & { readonly anchor: string };

function isAnchored(node: unknown): node is Anchored {
  return isNode(node) && "anchor" in node && typeof node.anchor === "string";
}

/** As it is written: the parser makes values of its own of `!!merge` and `!!timestamp`. */
export function scalarText({ tag, source, value }: Scalar): string {
  return tag === "tag:yaml.org,2002:binary" ? String(value) : (source ?? String(value));
}

export function tagOf(node: unknown): string | undefined {
  return isScalar(node) || isMap(node) || isSeq(node) ? node.tag : undefined;
}

export function offsetOf(node: unknown): number | undefined {
  if (!isScalar(node) && !isMap(node) && !isSeq(node) && !isAlias(node)) return undefined;
  return node.range?.[0];
}
