/** What a file holds as text, or where it stops being any. */
import { unseenPattern } from "../model/unseen.ts";

/** The same to who reads it as YAML or JSON; what is replaced has to stand between double quotes. */
export function withEscapes(text: string): string {
  return text.replace(unseenPattern, (char) => (char === "\n" || char === "\t" ? char : escapeOf(char)));
}

/** As JSON and YAML write it between double quotes: one escape for each UTF-16 unit. */
export function escapeOf(char: string): string {
  return Array.from(
    { length: char.length },
    (_, at) => `\\u${char.charCodeAt(at).toString(16).padStart(4, "0")}`,
  ).join("");
}

export interface Unreadable {
  /** In the text, in UTF-16 units. */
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
  // Control characters but tab, ends of lines, and those that YAML and JSON let pass.
  const control = text.search(/[^\P{Cc}\t\n\r\x7f-\x9f]/u);
  const message = "this is no text: a manifest is YAML or JSON in UTF-8";
  if (control >= 0) return { text, unreadable: { offset: control, message } };
  const broken = typeof source === "string" ? -1 : firstBroken(text, source);
  if (broken < 0) return { text, unreadable: undefined };
  return { text, unreadable: { offset: broken, message: "this character is not in UTF-8" } };
}

/** What Windows saves with a byte-order mark of UTF-16, as its shell does with the output of a command. */
function utf16Of(bytes: Uint8Array): string | undefined {
  const [first, second] = bytes;
  const isLittle = first === 0xff && second === 0xfe;
  if (!isLittle && !(first === 0xfe && second === 0xff)) return undefined;
  const text = new TextDecoder(isLittle ? "utf-16le" : "utf-16be").decode(bytes);
  // Half a character or half a unit: it is something else.
  return text.includes("\ufffd") ? undefined : text;
}

/** Where bytes were replaced because no character of UTF-8 is written so; -1 when none were. */
function firstBroken(text: string, bytes: Uint8Array): number {
  const again = new TextEncoder().encode(text);
  const different = bytes.findIndex((byte, index) => byte !== again[index]);
  if (different < 0) return -1;
  // As a stream, which keeps back the first half of a character.
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  return decoder.decode(bytes.subarray(0, different), { stream: true }).length;
}
