/**
 * Reads the inline `content` of a bind mount, an extension that Coolify's templates use. The file is created
 * on the host if it does not exist.
 */
import { ok } from "../../../model/outcome.ts";
import { describe } from "../../validation/check.ts";
import { parseMode } from "../../values/container.ts";
import { expectFlag, expectText } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import type { ComposeHost } from "../files/compose-host.ts";
import { memberOf, writtenText, type MapTree } from "../files/tree.ts";

export interface InlineFile {
  readonly content: string;
  /** Permission bits. */
  readonly mode: number;
}

/** A bind mount source that does not exist yet. It is a directory unless `file` is set. */
export interface MissingPath {
  /** The absolute path. */
  readonly path: string;
  readonly file?: InlineFile;
}

/** Extra keys in the long form of a volume, in addition to those of Compose. */
export const inlineKeys = ["content", "is_directory", "isDirectory", "mode"] as const;

/** Returns the inline file, or undefined if the source is a directory or unspecified. */
export function inlineFileOf(volume: MapTree | undefined, report: Report): InlineFile | undefined {
  const folder = memberOf(volume, "is_directory") ?? memberOf(volume, "isDirectory");
  const isFolder = expectFlag(folder, report);
  const content = expectText(memberOf(volume, "content"), "a string", report);
  const bits = expectText(memberOf(volume, "mode"), "permission bits such as 0644", report);
  const mode = bits === undefined ? ok(0o644) : parseMode(bits.value);
  if (bits !== undefined && !mode.ok) report.refuse(bits.at, `${describe(writtenText(bits))} ${mode.error}`);
  if (isFolder === true || (isFolder === undefined && content === undefined) || !mode.ok) return undefined;
  return { content: content?.value ?? "", mode: mode.value };
}

/** Returns a file system view in which the inline file exists. An existing file takes precedence. */
export function withFile(host: ComposeHost, path: string, file: InlineFile): ComposeHost {
  if (host.stat(path) !== undefined) return host;
  return {
    ...host,
    stat: (other) => (other === path ? { isFile: true, mode: file.mode } : host.stat(other)),
    read: (other) => (other === path ? ok(new TextEncoder().encode(file.content)) : host.read(other)),
  };
}
