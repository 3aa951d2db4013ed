/**
 * Embeds read-only text files from the project directory in the spec, so that a service that mounts them can
 * run on any node.
 */
import { posix } from "node:path";
import { readText } from "../../yaml/decoding.ts";
import type { ComposeHost } from "../files/compose-host.ts";

export interface EmbeddedFile {
  readonly [key: string]: string;
  /** The path in the container. */
  readonly path: string;
  readonly content: string;
  readonly mode: string;
}

/** Maximum total size of a service's embedded files in bytes. Leaves room for the rest of the spec. */
export const embeddedBytesMax = 128 * 1024;

/**
 * Returns the text file at `source`, or all files under it. Returns undefined if any is binary or missing, or
 * if they are too large.
 */
export function embeddedFiles(
  { source, target }: { readonly source: string; readonly target: string },
  bytesMax: number,
  host: ComposeHost,
): readonly EmbeddedFile[] | undefined {
  const stat = host.stat(source);
  const names = stat?.isFile === true ? [""] : (host.filesBelow(source) ?? []);
  const texts: EmbeddedFile[] = [];
  let bytes = 0;
  for (const name of names) {
    const text = textAt(posix.join(source, name), posix.join(target, name), host);
    bytes += bytesOf(text);
    if (text === undefined || bytes > bytesMax) return undefined;
    texts.push(text);
  }
  return texts.length === 0 ? undefined : texts;
}

export function bytesOf(text: EmbeddedFile | undefined): number {
  return Buffer.byteLength(JSON.stringify(text ?? ""));
}

function textAt(path: string, target: string, host: ComposeHost): EmbeddedFile | undefined {
  const stat = host.stat(path);
  const read = host.read(path);
  if (stat === undefined || !read.ok) return undefined;
  const { text, unreadable } = readText(read.value);
  if (unreadable !== undefined) return undefined;
  return { path: target, content: text, mode: stat.mode.toString(8).padStart(4, "0") };
}
