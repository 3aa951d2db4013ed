/** Files that a Compose file brings along for its mounts, as templates of Coolify do: made where there are none yet. */
import { ok } from "../../../model/outcome.ts";
import { describe } from "../../check.ts";
import { parseMode } from "../../container-values.ts";
import { expectFlag, expectText } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import type { Surroundings } from "../files/surroundings.ts";
import { memberOf, writtenText, type MapTree } from "../files/tree.ts";

export interface BroughtFile {
  readonly content: string;
  /** Permission bits. */
  readonly mode: number;
}

/** What is mounted and not there yet: a folder, unless a file is brought along for it. */
export interface MissingPath {
  /** Absolute. */
  readonly path: string;
  readonly file?: BroughtFile;
}

/** In the long form of a volume, beside the keys of Compose. */
export const broughtKeys = ["content", "is_directory", "isDirectory", "mode"] as const;

/** Undefined: it is a folder, or nothing is said of it. */
export function broughtFileOf(volume: MapTree | undefined, report: Report): BroughtFile | undefined {
  const folder = memberOf(volume, "is_directory") ?? memberOf(volume, "isDirectory");
  const isFolder = expectFlag(folder, report);
  const content = expectText(memberOf(volume, "content"), "a text", report);
  const bits = expectText(memberOf(volume, "mode"), "permission bits such as 0644", report);
  const mode = bits === undefined ? ok(0o644) : parseMode(bits.value);
  if (bits !== undefined && !mode.ok) report.refuse(bits.at, `${describe(writtenText(bits))} ${mode.error}`);
  if (isFolder === true || (isFolder === undefined && content === undefined) || !mode.ok) return undefined;
  return { content: content?.value ?? "", mode: mode.value };
}

/** As they are once it is made. What is there already stays. */
export function withFile(surroundings: Surroundings, path: string, file: BroughtFile): Surroundings {
  if (surroundings.look(path) !== undefined) return surroundings;
  return {
    ...surroundings,
    look: (other) => (other === path ? { isFile: true, mode: file.mode } : surroundings.look(other)),
    read: (other) => (other === path ? ok(new TextEncoder().encode(file.content)) : surroundings.read(other)),
  };
}
