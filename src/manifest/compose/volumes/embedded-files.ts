/**
 * Embeds small files from the project directory in the spec, so that a service that mounts them can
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

export interface EmbeddingLimits {
  readonly bytesMax?: number;
  readonly allowsBinary?: boolean;
}

/** Returns the file at `source`, or all files under it. Returns undefined if any is missing or exceeds the limits. */
export function embeddedFiles(
  { source, target }: { readonly source: string; readonly target: string },
  host: ComposeHost,
  { bytesMax = embeddedBytesMax, allowsBinary = false }: EmbeddingLimits = {},
): readonly EmbeddedFile[] | undefined {
  const stat = host.stat(source);
  const names = stat?.isFile === true ? [""] : (host.filesBelow(source) ?? []);
  const texts: EmbeddedFile[] = [];
  let bytes = 0;
  for (const name of names) {
    const text = fileAt(posix.join(source, name), posix.join(target, name), host);
    bytes += bytesOf(text);
    if (text === undefined || bytes > bytesMax || ("binary" in text && !allowsBinary)) return undefined;
    texts.push(text);
  }
  return texts.length === 0 ? undefined : texts;
}

export function bytesOf(text: EmbeddedFile | undefined): number {
  return Buffer.byteLength(JSON.stringify(text ?? ""));
}

function fileAt(path: string, target: string, host: ComposeHost): EmbeddedFile | undefined {
  const stat = host.stat(path);
  const read = host.read(path);
  if (stat === undefined || !read.ok) return undefined;
  const { text, unreadable } = readText(read.value);
  const content =
    unreadable === undefined
      ? { content: text }
      : { content: Buffer.from(read.value).toString("base64"), binary: "true" };
  return { path: target, ...content, mode: stat.mode.toString(8).padStart(4, "0") };
}
