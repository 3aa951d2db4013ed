/** Decodes a file as text, and locates the first byte that is not valid text. */
import { controlCharPattern } from "../../model/sanitize.ts";

/**
 * Escapes invisible characters in YAML or JSON text. The meaning is unchanged only if all such characters are
 * inside double-quoted strings.
 */
export function withEscapes(text: string): string {
  return text.replace(controlCharPattern, (char) => (char === "\n" || char === "\t" ? char : escapeOf(char)));
}

/** Returns the JSON and YAML escape sequence for a character, one `\u` escape per UTF-16 unit. */
export function escapeOf(char: string): string {
  return Array.from(
    { length: char.length },
    (_, at) => `\\u${char.charCodeAt(at).toString(16).padStart(4, "0")}`,
  ).join("");
}

export interface Unreadable {
  /** Offset in the text, in UTF-16 units. */
  readonly offset: number;
  readonly message: string;
}

export function readText(source: string | Uint8Array): {
  readonly text: string;
  readonly unreadable: Unreadable | undefined;
} {
  const wide = typeof source === "string" ? undefined : utf16Of(source);
  if (wide !== undefined) return readText(wide);
  const text =
    typeof source === "string" ? source : new TextDecoder("utf-8", { ignoreBOM: true }).decode(source);
  // Matches control characters other than tab, line endings and those that YAML and JSON allow.
  const control = text.search(/[^\P{Cc}\t\n\r\x7f-\x9f]/u);
  const message = "this is not a text file: a manifest must be YAML or JSON in UTF-8";
  if (control >= 0) return { text, unreadable: { offset: control, message } };
  const broken = typeof source === "string" ? -1 : firstBroken(text, source);
  if (broken < 0) return { text, unreadable: undefined };
  return { text, unreadable: { offset: broken, message: "this character is not valid UTF-8" } };
}

/**
 * Decodes UTF-16 with a byte-order mark, which Windows shells write when output is redirected. Returns
 * undefined for other input.
 */
function utf16Of(bytes: Uint8Array): string | undefined {
  const [first, second] = bytes;
  const isLittle = first === 0xff && second === 0xfe;
  if (!isLittle && !(first === 0xfe && second === 0xff)) return undefined;
  const text = new TextDecoder(isLittle ? "utf-16le" : "utf-16be").decode(bytes);
  // A replacement character means that the input is not valid UTF-16.
  return text.includes("\ufffd") ? undefined : text;
}

/** Returns the text offset of the first invalid UTF-8 sequence, or -1 if there is none. */
function firstBroken(text: string, bytes: Uint8Array): number {
  const again = new TextEncoder().encode(text);
  const different = bytes.findIndex((byte, index) => byte !== again[index]);
  if (different < 0) return -1;
  // Decode in streaming mode, so that an incomplete character at the end is not counted.
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  return decoder.decode(bytes.subarray(0, different), { stream: true }).length;
}
