/** Sanitizes untrusted text for display, so that it cannot control a terminal or reorder other text. */

/**
 * Characters that a terminal or editor interprets instead of displaying: control characters, line separators
 * and bidi controls.
 */
export const controlCharPattern = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}\ufeff]/gu;

/** Replaces control characters with spaces, but keeps newlines and tabs. */
export function withoutControlChars(text: string): string {
  return text.replace(controlCharPattern, (char) => (char === "\n" || char === "\t" ? char : " "));
}

// oxlint-disable-next-line no-control-regex
const colours = /\x1b\[[\d;:]*m/g;
/** The Unicode blocks of right-to-left scripts. */
const leftward = String.raw`\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefe\u{10800}-\u{10fff}\u{1e800}-\u{1efff}`;
/** Matches a run of right-to-left text, up to its last character before a letter of another script. */
const leftwardRun = new RegExp(String.raw`[${leftward}](?:[^\p{L}${leftward}]{0,16}[${leftward}])*`, "gu");
const leftToRightMark = "\u200e";

/**
 * Sanitizes a name, label, log line or error for display as one line. Removes colour codes and bidi controls,
 * and replaces other control characters with spaces. Right-to-left text is wrapped in zero-width
 * left-to-right marks, so that it cannot reorder adjacent numbers and columns. The function is idempotent.
 */
export function sanitize(text: string): string {
  if (/^[ -~]*$/.test(text)) return text;
  return text
    .toWellFormed()
    .replace(colours, "")
    .replace(/\p{Bidi_Control}/gu, "")
    .replace(controlCharPattern, " ")
    .replace(leftwardRun, `${leftToRightMark}$&${leftToRightMark}`);
}
