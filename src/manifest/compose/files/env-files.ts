/** Reads env files: the project's `.env` and those listed in `env_file`. */
import { basename, dirname, join } from "node:path";
import { readText } from "../../yaml/decoding.ts";
import { parseEnvLines, parseRawLines } from "./env-lines.ts";
import type { Report } from "./report.ts";
import type { ComposeHost } from "./compose-host.ts";
import type { Lookup, Origin } from "./tree.ts";
import { shownPath } from "./shown-path.ts";

export interface EnvFile {
  /** The absolute path. */
  readonly path: string;
  readonly isRequired: boolean;
  /** Treats quotes and dollar signs literally. */
  readonly isRaw?: boolean;
  /**
   * The position in a Compose file that names this env file. Undefined if it was given on the command line.
   */
  readonly at?: Origin;
}

/** Returns a hint for a missing env file. Projects often ship an example file to copy. */
function missingFileHint(path: string, { stat }: ComposeHost): string {
  const folder = dirname(path);
  const name = basename(path);
  const plain = name.replace(/^\./, "");
  const suffixes = ["example", "sample", "template", "dist", "default"];
  const examples = suffixes.flatMap((word) => [`${name}.${word}`, `${plain}.${word}`, `${word}.${plain}`]);
  const example = examples.find((other) => stat(join(folder, other))?.isFile === true);
  return example === undefined
    ? ": create it, with one NAME=value per line; it may be empty"
    : `: copy ${example} to ${name}, and fill it in`;
}

/** Reads the files and returns their variables. Later files override earlier ones. */
export function envOfFiles(
  files: readonly EnvFile[],
  {
    lookup,
    earlier,
    host,
    report,
  }: {
    /** Variables that take precedence over the files. */
    readonly lookup: Lookup;
    /** Variables from previously read files. */
    readonly earlier?: Lookup;
    readonly host: ComposeHost;
    readonly report: Report;
  },
): ReadonlyMap<string, string> {
  const all = new Map<string, string>();
  for (const { path, isRequired, isRaw, at } of files) {
    const name = shownPath(path, host.folder);
    const read = host.read(path);
    if (!read.ok) {
      if (isRequired || !read.error.isMissing)
        report.refuse(
          at ?? { file: name },
          `${at === undefined ? "" : `${name} `}${read.error.message}${read.error.isMissing ? missingFileHint(path, host) : ""}`,
        );
      continue;
    }
    const { text, unreadable } = readText(read.value);
    if (unreadable !== undefined) {
      const before = text.slice(0, unreadable.offset).split("\n");
      const place = { file: name, line: before.length, column: (before.at(-1) ?? "").length + 1 };
      report.refuse(place, "this is not UTF-8 text: save the file as UTF-8");
      continue;
    }
    const { values, faults, unset } =
      isRaw === true
        ? parseRawLines(text, lookup)
        : parseEnvLines(text, lookup, (variable) => all.get(variable) ?? earlier?.(variable));
    for (const { line, message } of faults) report.refuse({ file: name, line, column: 1 }, message);
    for (const { line, name: variable } of unset) report.unset({ file: name, line, column: 1 }, variable);
    for (const [variable, value] of values) all.set(variable, value);
  }
  return all;
}
