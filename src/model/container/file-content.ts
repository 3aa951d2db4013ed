/** The content of a file, a config or a secret. Specs hold text as it is, and any other bytes in base64. */

export interface FileContent {
  readonly content: string;
  /**
   * Set if the bytes are not UTF-8, or contain a NUL. `content` is then base64, unless it is encrypted
   * (sealed).
   */
  readonly binary?: true;
}

export function contentOfBytes(bytes: Uint8Array): FileContent {
  const buffer = Buffer.from(bytes);
  const text = buffer.toString();
  return !text.includes("\0") && Buffer.from(text).equals(buffer)
    ? { content: text }
    : { content: buffer.toString("base64"), binary: true };
}

/** Decodes content to bytes. The content must not be encrypted (sealed). */
export function bytesOfContent({ content = "", binary }: Partial<FileContent>): Uint8Array {
  return Buffer.from(content, binary === true ? "base64" : "utf8");
}

/**
 * Returns whether the text is valid base64, ignoring whitespace. Needed because `Buffer` silently skips
 * invalid characters.
 */
export function isBase64(text: string): boolean {
  const joined = text.replaceAll(/\s/g, "");
  return Buffer.from(joined, "base64").toString("base64") === joined;
}

/** Returns only the `content` and `binary` fields. */
export function contentIn({ content, binary }: FileContent): FileContent {
  return binary === true ? { content, binary } : { content };
}
