/** Parses text into YAML or JSON documents. This is the first step for every file format. */
import {
  isAlias,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  LineCounter,
  parseAllDocuments,
  visit,
  YAMLParseError,
  type Alias,
  type Document,
  type Node,
  type Scalar,
  type YAMLError,
} from "yaml";
import type { FilePlace } from "../../model/problems/problem.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { readText } from "./decoding.ts";

/** Maximum length of the input, in UTF-16 units. */
export const sourceLengthMax = 1024 * 1024;

/**
 * Returns the parsed documents, each with its syntax errors, or the reason why the input cannot be parsed.
 */
export function parseDocuments(
  source: string | Uint8Array,
  file: string | undefined,
  lengthMax = sourceLengthMax,
): {
  /** The decoded text, to which all offsets refer. */
  readonly text: string;
  readonly parsed: readonly Document[];
  readonly placeAt: (offset: number) => FilePlace;
  readonly unreadable: (FilePlace & { readonly message: string }) | undefined;
} {
  const lines = new LineCounter();
  const placeAt = (offset: number): FilePlace => {
    const { line, col } = lines.linePos(offset);
    // The line counter has no lines for an empty text.
    return { ...omitUndefined({ file }), line: Math.max(1, line), column: Math.max(1, col) };
  };
  const nothing = (offset: number, message: string) => ({
    text: "",
    parsed: [],
    placeAt,
    unreadable: { ...placeAt(offset), message },
  });
  if (source.length > lengthMax) return nothing(0, `the file is larger than ${lengthMax / 1024 ** 2} MiB`);
  const { text: written, unreadable } = readText(source);
  const text = withPlainLines(written);
  if (unreadable !== undefined) {
    // The parser normally counts the lines, but it does not run on unreadable input.
    lines.addNewLine(0);
    for (const { index } of text.matchAll(/\n/g)) lines.addNewLine(index + 1);
    return nothing(unreadable.offset, unreadable.message);
  }
  try {
    const parsed = parseAllDocuments(text, {
      schema: "failsafe",
      lineCounter: lines,
      prettyErrors: false,
      // The parser's duplicate check is quadratic, so callers detect duplicate keys instead.
      uniqueKeys: false,
      logLevel: "silent",
    });
    const mayHavePassword = passwordOption.test(text);
    for (const document of parsed) {
      for (const error of document.errors) explainUnicodeSpace(error, text);
      document.errors = explainUnquotedSchedules(document.errors, text);
      if (mayHavePassword) rejectUnquotedMountOptions(document);
    }
    return { text, parsed: [...parsed], placeAt, unreadable: undefined };
  } catch (error) {
    // The parser is recursive, so very deep nesting overflows the stack.
    if (!(error instanceof RangeError)) throw error;
    return nothing(0, "the file is nested too deeply");
  }
}

/**
 * Replaces the parser's message if the line has a Unicode space, such as a no-break space pasted from a web
 * page. YAML treats those as ordinary characters.
 */
function explainUnicodeSpace(error: YAMLError, text: string): void {
  const start = text.lastIndexOf("\n", error.pos[0] - 1) + 1;
  if (/^[^#"'\n]*[\u00a0\u2000-\u200b\u202f\u3000]/.test(text.slice(start, start + 1_000)))
    error.message =
      "this line contains a no-break or wide space, which YAML does not treat as a space: retype it";
}

/**
 * Improves the error for unquoted cron schedules, where YAML treats `*` as an alias and `@` as reserved.
 * Keeps one error per line.
 */
function explainUnquotedSchedules(errors: readonly YAMLError[], text: string): YAMLError[] {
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

const passwordOption = /\bpass(word)?2?=/;

/**
 * Adds an error for `{ o: username=u,password=p }`, where YAML reads the password as a key. The error about an
 * unknown key would quote the password.
 */
function rejectUnquotedMountOptions(document: Document): void {
  visit(document, {
    Pair(_, { key, value }) {
      if (!isScalar(key) || !["remote", "driver_opts"].includes(scalarText(key)) || !isMap(value)) return;
      const stray = value.items.find(
        (item) => isScalar(item.key) && passwordOption.test(scalarText(item.key)),
      );
      const offset = offsetOf(stray?.key);
      if (offset === undefined) return;
      const message = 'mount options need quotes inside { }, as in "username=NAME,password=PASSWORD"';
      document.errors.push(new YAMLParseError([offset, offset], "UNEXPECTED_TOKEN", message));
    },
  });
}

/**
 * Normalizes bare CR line endings (YAML 1.2, 5.4) and per-document byte-order marks (5.2), which the parser
 * does not support.
 */
function withPlainLines(text: string): string {
  return text.replaceAll(/\r(?!\n)/g, "\n").replaceAll(/^\ufeff/gm, "");
}

export function isEmpty(node: Node): boolean {
  return isScalar(node) && node.type === "PLAIN" && node.source === "";
}

/** Returns true for `null`, `~` or an empty scalar, unless a tag says otherwise. */
export function isNull({ tag, type, source = "" }: Scalar): boolean {
  if (tag?.startsWith("tag:yaml.org,2002:") === true) return tag === "tag:yaml.org,2002:null";
  return type === "PLAIN" && /^(|~|null|Null|NULL)$/.test(source);
}

/**
 * Returns the syntax errors. After a stack overflow the parser reports an error for every nesting level, so
 * only the first of those is returned. Each format checks tags itself.
 */
export function syntaxErrors({ errors, warnings }: Document): readonly YAMLError[] {
  const exhausted = errors.find(({ code }) => code === "RESOURCE_EXHAUSTION");
  return exhausted === undefined
    ? [...errors, ...warnings].filter(({ code }) => code !== "TAG_RESOLVE_FAILED")
    : [exhausted];
}

/** The message omits the alias name, because it may be a password that starts with `*`. */
export const unknownAnchor = "undefined YAML alias; a string that starts with * needs quotes";

export function syntaxMessage({ code, message }: YAMLError): string {
  switch (code) {
    case "RESOURCE_EXHAUSTION":
      return "the file is nested too deeply";
    case "TAB_AS_INDENT":
      return "a tab cannot be used for indentation; use spaces";
    default:
      if (message.startsWith("All mapping items must"))
        return "this key is indented differently from the other keys of its map";
      if (message.startsWith("Nested mappings are not allowed in compact"))
        return "a string that contains a colon followed by a space needs quotes";
      if (/^Implicit (map )?keys need/.test(message))
        return "a key must be followed by a colon and a space, as in NAME: value";
      if (code === "BAD_DQ_ESCAPE")
        return "invalid escape sequence; use single quotes, or write a backslash twice";
      // Drop the quoted input, because it may be a password.
      return (message.split("\n", 1)[0] ?? message).replace(
        /(?<=extra characters|in YAML stream|in YAML document): .*/,
        "",
      );
  }
}

/**
 * Returns the target of each alias, which is the closest preceding anchor of its name, and the anchors that
 * no alias uses.
 */
export function anchorsOf(document: Document): {
  readonly targets: ReadonlyMap<Alias, Node>;
  readonly unused: ReadonlySet<Node>;
} {
  const anchors = new Map<string, Anchored>();
  const targets = new Map<Alias, Node>();
  const unused = new Set<Anchored>();
  // Walk the nodes in source order with an explicit stack. The `yaml` package's own visitor takes time
  // quadratic in the nesting depth.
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

/**
 * Returns the scalar's source text, because the parser converts `!!merge` and `!!timestamp` to other types.
 */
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
