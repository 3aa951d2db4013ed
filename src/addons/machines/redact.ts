/** The removal of invites from a hook's output. A cloud's CLI may print the user data that it rejects. */
import { sanitize } from "../../model/sanitize.ts";

const fragmentLength = 8;

/**
 * Returns the end of the output as one line. Removes words that contain a fragment of the token in
 * `userData`, and all words longer than a UUID, which covers base64, hex and earlier invites.
 */
export function redactedOutput(output: string, userData = ""): string {
  const token = /muster\d\.\S+/.exec(userData)?.[0] ?? "";
  const isSecret = (word: string): boolean =>
    word.length > 36 ||
    Array.from({ length: word.length - fragmentLength + 1 }, (_, at) =>
      word.slice(at, at + fragmentLength),
    ).some((part) => token.includes(part));
  const text = output.replaceAll(/[\w+/=%\\-]+/g, (word) => (isSecret(word) ? "[redacted]" : word));
  return sanitize(text.replaceAll(/\s+/g, " ").replaceAll(/(\[redacted\][ .]?)+/g, "[redacted] "))
    .trim()
    .slice(-400);
}
