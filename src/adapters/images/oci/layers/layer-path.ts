/** Validates and normalizes paths in a layer. Paths are byte strings (one character per byte). */
import { ArchiveError } from "../../../../linux/tar-reader.ts";

const nameBytesMax = 255;
const pathBytesMax = 4095;

export interface LayerPath {
  /** Relative to the layer's root, without `.` and empty components; empty for the root itself. */
  readonly full: string;
  readonly parent: string;
  readonly name: string;
}

/**
 * Parses a tar entry's path. A leading slash means the layer's root, as in other container engines. `..` is
 * rejected, because no legitimate layer needs it.
 */
export function parseLayerPath(raw: string, entry: string): LayerPath {
  if (raw.includes("\0")) throw new ArchiveError(entry, "a name contains a NUL byte");
  if (raw.length > pathBytesMax) throw new ArchiveError(entry, `a path of ${raw.length} bytes is too long`);
  const components = raw.split("/").filter((part) => part !== "" && part !== ".");
  for (const part of components) {
    if (part === "..") throw new ArchiveError(entry, 'a path must not contain ".."');
    if (part.length > nameBytesMax)
      throw new ArchiveError(entry, `a name of ${part.length} bytes is too long`);
  }
  return {
    full: components.join("/"),
    parent: components.slice(0, -1).join("/"),
    name: components.at(-1) ?? "",
  };
}

const whiteoutPrefix = ".wh.";
const reservedPrefix = ".wh..wh.";
const opaqueName = ".wh..wh..opq";

export type Whiteout =
  | { readonly kind: "hide"; readonly name: string }
  | { readonly kind: "opaque" }
  | { readonly kind: "reserved" };

/** Parses a whiteout name (image-spec layer.md). Returns undefined for an ordinary name. */
export function parseWhiteout(name: string, entry: string): Whiteout | undefined {
  if (!name.startsWith(whiteoutPrefix)) return undefined;
  if (name === opaqueName) return { kind: "opaque" };
  if (name.startsWith(reservedPrefix)) return { kind: "reserved" };
  const hidden = name.slice(whiteoutPrefix.length);
  if (hidden === "" || hidden === "." || hidden === "..")
    throw new ArchiveError(entry, "a whiteout has no valid target name");
  return { kind: "hide", name: hidden };
}
