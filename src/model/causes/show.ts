/** Builds the shown text of a cause. Redact first, because redaction knows only the stored text. */
import { parseField, quoteDepthMax, type ParsedCause } from "./parse.ts";
import { rowOf } from "./table.ts";
import { fieldsOf, fill, formsOf, match, mayQuote, phrasesOf } from "./template.ts";

/** Unknown text, such as a newer release's, is returned unchanged. */
export function showCauses(causes: readonly ParsedCause[], depth = quoteDepthMax): string {
  return causes.map((cause) => showCause(cause, depth)).join("; ");
}

export function showCause(cause: ParsedCause, depth = quoteDepthMax): string {
  if (cause.code === "unknown" || depth === 0) return cause.text;
  const { stored, shown = stored, special = {} } = rowOf(cause.code);
  for (const [template, shownCase] of Object.entries(special))
    for (const form of formsOf(template)) {
      // Write the text again, because the cause may have its earlier text.
      const values = match(form, fill(stored, cause.fields));
      if (values !== undefined) return fill(shownCase, shownValues(template, values, depth));
    }
  return fill(shown, shownValues(stored, cause.fields, depth));
}

function shownValues(
  template: string,
  values: Readonly<Record<string, string>>,
  depth: number,
): Readonly<Record<string, string>> {
  const shown = { ...values };
  for (const { name, kind } of fieldsOf(template)) {
    const value = values[name];
    if (value === undefined) continue;
    shown[name] = mayQuote(kind)
      ? showCauses(parseField(kind, value), depth - 1)
      : (phrasesOf(kind)?.[value]?.at(-1) ?? value);
  }
  return shown;
}
