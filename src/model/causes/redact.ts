/**
 * Redaction of causes, by the kinds of their fields. A cause may be truncated, or quoted in an unknown text or in
 * an error. Redaction therefore does not parse the text, but searches all of it for the words beside each field.
 */
import { otherDeployment, withheld } from "../permissions/redaction.ts";
import { storedForms } from "./parse.ts";
import { causeCodes } from "./table.ts";
import type { Form } from "./template.ts";

export interface CauseReader {
  readonly seesOutput: boolean;
  readonly seesNamespace: (namespace: string) => boolean;
}

export const privateKinds: readonly string[] = ["output", "privateError"];

/** Patterns that do not come from the table. They cover text without a row, such as a bare error as the result of a probe. */
const fixedOutputPatterns = [
  /(?:probe|probe failed): (?:exited with \d+: |(?!exited with \d|HTTP \d|no answer in \d))/,
  /cannot (?:create|start) the container: |cannot run the hook before the stop: |exec: /,
];
// Match only at the start of a word. Trying every position of a long word would take seconds.
const name = String.raw`(?<![a-z0-9-])([a-z0-9-]+)/[a-z0-9-]+(?:, replica \d+)?`;
const fixedNamePatterns = [
  `(?<=taken by |made room for )${name}`,
  `${name}(?=, which is to be apart| has ports of the machine)`,
];

/** Returns a function that hides the private fields of these forms from a reader. */
export function createRedaction(forms: readonly Form[]): (text: string, reader: CauseReader) => string {
  const outputs = [
    ...fixedOutputPatterns.map((pattern) => [pattern]),
    ...forms.flatMap(patternsBeforeOutput),
  ];
  const contexts = [...fixedNamePatterns, ...new Set(forms.flatMap(namePatterns))].map(
    (one) => new RegExp(one, "g"),
  );
  const names = new RegExp(name, "g");
  return (text, { seesOutput, seesNamespace }) => {
    // Hide everything from the start of the output, because the output may imitate any text that follows it.
    const end = seesOutput ? Infinity : Math.min(...outputs.map((patterns) => endOfAll(patterns, text)));
    const hideNames = (found: string): string =>
      found.replaceAll(names, (one, namespace: string) => (seesNamespace(namespace) ? one : otherDeployment));
    return contexts.reduce(
      (shown, context) => shown.replaceAll(context, hideNames),
      end === Infinity ? text : text.slice(0, end) + withheld,
    );
  };
}

let redaction: ReturnType<typeof createRedaction> | undefined;

export function redactCauses(text: string, reader: CauseReader): string {
  redaction ??= createRedaction(causeCodes.flatMap(storedForms));
  return redaction(text, reader);
}

export function isRedacted(text: string): boolean {
  return text.includes(withheld) || text.includes(otherDeployment);
}

/** Returns the patterns that precede a form's private field, in order. Any text may stand between two of them. */
function patternsBeforeOutput({ start, fields }: Form): (readonly RegExp[])[] {
  const sources = [escaped(start)];
  for (const { kind, after } of fields) {
    if (privateKinds.includes(kind)) return [sources.map((source) => new RegExp(source))];
    sources.push((kind === "number" ? String.raw`${sources.pop()}[-\d.]{1,24}` : "") + escaped(after));
  }
  return [];
}

/** Finds the patterns one after another. Returns the position after the last, or Infinity if one is missing. */
function endOfAll(patterns: readonly RegExp[], text: string): number {
  let end = 0;
  for (const pattern of patterns) {
    const found = pattern.exec(text.slice(end));
    if (found === null) return Infinity;
    end += found.index + found[0].length;
  }
  return end;
}

/**
 * Returns a pattern for each `deployment` field. `namespace/name` alone could be an image or a path, so the pattern
 * includes the longer of the two texts beside the field.
 */
function namePatterns({ start, fields }: Form): readonly string[] {
  const item = `(?:${name}|${otherDeployment})`;
  return fields.flatMap(({ kind, after }, at) => {
    if (kind !== "deployment") return [];
    const before = fields[at - 1]?.after ?? start;
    return before.length < after.length
      ? `${name}(?=${escaped(after)})`
      : `${escaped(before)}${item}(?:; ${item}){0,9}`;
  });
}

function escaped(literal: string): string {
  return literal.replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
}
