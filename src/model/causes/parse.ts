/** The parser of stored causes. All other code branches on the codes that this parser returns. */
import type { HistoryEvent } from "../cohort/event.ts";
import type { CauseFields } from "./cause.ts";
import { causeCodes, rowOf, type CauseCode } from "./table.ts";
import { fieldsOf, formsOf, match, mayQuote, type Form } from "./template.ts";

type TextFields<Fields> = { readonly [Name in keyof Fields]: string };
export type KnownCause<Code extends CauseCode = CauseCode> = {
  [One in Code]: { readonly code: One; readonly fields: TextFields<CauseFields<One>>; readonly text: string };
}[Code];
/** A text is unknown if a newer release wrote it, if it was truncated, or if it is a bare error message. */
export type ParsedCause = KnownCause | { readonly code: "unknown"; readonly text: string };

/** Causes quote each other only a few levels deep. The limit keeps the time linear for any text. */
export const quoteDepthMax = 10;

/** Returns a parser that knows only these codes. The parser compiles the templates on first use. */
export function createParser(codes: readonly CauseCode[]): (text: string) => ParsedCause {
  let forms: readonly { readonly code: CauseCode; readonly form: Form }[] | undefined;
  return (text) => {
    forms ??= codes
      .flatMap((code) => storedForms(code).map((form) => ({ code, form, rank: rankOf(form) })))
      .toSorted((a, b) => b.rank - a.rank);
    for (const { code, form } of forms) {
      const fields = match(form, text);
      if (fields !== undefined) return { code, fields, text } as KnownCause;
    }
    return { code: "unknown", text };
  };
}

export function storedForms(code: CauseCode): readonly Form[] {
  const { stored, earlier } = rowOf(code);
  return [stored, earlier ?? []].flat().flatMap((template) => formsOf(template));
}

/** Ranks a form by the length of its literal text, so that the most specific one wins. */
function rankOf({ start, fields }: Form): number {
  return fields.reduce((sum, { after }) => sum + after.length, start.length);
}

/** Parses the outermost cause. `container-exit` matches almost any text, so only `parseExit` tries it. */
export const parseCause = createParser(causeCodes.filter((code) => code !== "container-exit"));
const parseContainerExit = createParser(["container-exit"]);

/** Parses the cause of an exit, which may begin with the name of a container. */
export function parseExit(text: string): ParsedCause {
  const parsed = parseCause(text);
  return parsed.code === "unknown" ? parseContainerExit(text) : parsed;
}

/** Returns the causes in a field of this kind. */
export function parseField(kind: string, text: string): readonly ParsedCause[] {
  if (kind === "causes") return text.split("; ").map(parseCause);
  return mayQuote(kind) ? [kind === "exit" ? parseExit(text) : parseCause(text)] : [];
}

/** Returns whether the outermost cause has one of the codes. */
export function isCause(text: string | undefined, ...codes: readonly CauseCode[]): boolean {
  if (text === undefined || text === "") return false;
  const { code } = parseCause(text);
  return code !== "unknown" && codes.includes(code);
}

/** Returns the first cause with one of the codes, among a cause and all that it quotes. */
export function findCause<Code extends CauseCode>(
  text: string | undefined,
  ...codes: readonly Code[]
): KnownCause<Code> | undefined {
  if (text === undefined) return undefined;
  const found = withQuoted(parseCause(text)).find((one) => codes.some((code) => code === one.code));
  return found as KnownCause<Code> | undefined;
}

function withQuoted(cause: ParsedCause, depth = quoteDepthMax): readonly ParsedCause[] {
  if (cause.code === "unknown" || depth === 0) return [cause];
  const values: Readonly<Record<string, string>> = cause.fields;
  const quoted = fieldsOf(rowOf(cause.code).stored).flatMap(({ name, kind }) =>
    values[name] === undefined ? [] : parseField(kind, values[name]),
  );
  return [cause, ...quoted.flatMap((one) => withQuoted(one, depth - 1))];
}

type Event = Pick<HistoryEvent, "kind" | "cause">;

/** Returns an event's causes. Only events about scheduling and limits have several. */
export function parseEvent({ kind, cause }: Event): readonly ParsedCause[] {
  return parseField(["unplaceable", "placeable", "limited"].includes(kind) ? "causes" : "cause", cause);
}

/** Causes that only add a subject or a remark to the cause that they quote. */
const wrappers: readonly ParsedCause["code"][] = [
  "named",
  "restart-limit",
  "dependency-blocked",
  "misplaced",
];

/** Returns the code of an event's first cause, or of the cause that it wraps. */
export function eventReason(event: Event): ParsedCause["code"] {
  const [first] = parseEvent(event);
  return (first && withQuoted(first).find(({ code }) => !wrappers.includes(code))?.code) ?? "unknown";
}
