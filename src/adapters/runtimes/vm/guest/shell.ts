/** Quoting for the guest's shell. All text from a spec, an image or a request passes through this file. */

/** Returns `text` as one literal word. */
export function quote(text: string): string {
  if (text.includes("\0")) throw new Error(`${JSON.stringify(text)} contains a NUL character`);
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** A template tag that quotes each substitution. */
export function sh(parts: TemplateStringsArray, ...words: readonly (string | number)[]): string {
  return String.raw({ raw: parts }, ...words.map((word) => quote(String(word))));
}

/** Returns a command that prints the bytes. The command is ASCII, and starts no process. */
export function printBytes(content: Uint8Array | string): string {
  const format = Buffer.from(content)
    .toString("latin1")
    .replaceAll(/^-|[^ -~]|['%\\]/g, (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, "0")}`);
  return `printf '${format}'`;
}

/** Joins commands into a script that stops at the first failure. */
export function allOf(lines: readonly string[]): string {
  return lines.map((line) => `{ ${line}\n}`).join(" &&\n");
}
