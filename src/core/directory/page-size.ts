/** The size limit of directory messages. A full page of large specs would exceed the transport's limit. */
import type { Copy } from "./protocol.ts";

/** In characters of JSON. */
const pageLengthMax = 1024 * 1024;

/** Returns the first copies, at least one, that fill a message. Later comparisons find the others. */
export function boundedPage(copies: readonly Copy[]): readonly Copy[] {
  if (copies.length <= 1) return copies;
  let length = 0;
  for (const [at, { record }] of copies.entries()) {
    length += JSON.stringify(record).length;
    if (length >= pageLengthMax) return copies.slice(0, at + 1);
  }
  return copies;
}
