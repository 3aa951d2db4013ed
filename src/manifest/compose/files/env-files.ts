/** Reads env files: the project's `.env` and those listed in `env_file`. */
import { basename, dirname, join, resolve } from "node:path";
import { ok } from "../../../model/outcome.ts";
import type { FilePlace } from "../../../model/problems/problem.ts";
import { readText } from "../../yaml/decoding.ts";
import { referencedBy, referenceTo } from "../secrets/references.ts";
import { parseEnvLines, parseRawLines, type UnsetVariable } from "./env-lines.ts";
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
  /** The content of a pipe, which the caller has read. `path` is then only the name for messages. */
  readonly content?: Uint8Array;
}

/** The path of an env file, or the content of a pipe, which can be read only once. */
export type EnvSource = string | { readonly name: string; readonly content: Uint8Array };

export function requiredEnvFile(source: EnvSource, { folder }: ComposeHost): EnvFile {
  return typeof source === "string"
    ? { path: resolve(folder, source), isRequired: true }
    : { path: source.name, content: source.content, isRequired: true };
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

/**
 * Reads the files and returns their variables. Later files override earlier ones. A variable of
 * `x-muster-secrets` gets its reference in place of its value.
 */
export function envOfFiles(
  files: readonly EnvFile[],
  {
    lookup,
    earlier,
    host,
    report,
    keepsCr,
    onUnset = (place, unset) => reportUnset(report, place, unset),
  }: {
    /** Variables that take precedence over the files. */
    readonly lookup: Lookup;
    /** Variables from previously read files. */
    readonly earlier?: Lookup;
    readonly host: ComposeHost;
    readonly report: Report;
    /** See `parseEnvLines`. */
    readonly keepsCr?: boolean;
    /** Called for each variable that a line uses, and that has no value or default. */
    readonly onUnset?: (place: FilePlace, unset: UnsetVariable) => void;
  },
): ReadonlyMap<string, string> {
  const all = new Map<string, string>();
  const isSecret = (variable: string): boolean => referencedBy(lookup(variable)) === variable;
  for (const { path, isRequired, isRaw, at, content } of files) {
    const name = content === undefined ? shownPath(path, host.folder) : path;
    const read = content === undefined ? host.read(path) : ok(content);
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
        : parseEnvLines(text, lookup, (variable) => all.get(variable) ?? earlier?.(variable), keepsCr);
    for (const { line, message } of faults) report.refuse({ file: name, line, column: 1 }, message);
    // In a password with a dollar sign, the name of the unset variable is a part of the password.
    for (const one of unset)
      if (!isSecret(one.usedBy)) onUnset({ file: name, line: one.line, column: 1 }, one);
    for (const [variable, value] of values) {
      all.set(variable, isSecret(variable) ? referenceTo(variable) : value);
      if (all.get(variable) !== value) report.localSecrets.push({ variable, value, source: name });
    }
  }
  return all;
}

function reportUnset(report: Report, place: FilePlace, { name, usedBy, isBare }: UnsetVariable): void {
  report.unset(place, name);
  // The note omits `name`, because `pa$word` would show a part of the password.
  if (!isBare)
    report.note(
      place,
      `the value of ${usedBy} uses a variable that is not set, which gives no text, as in Compose; single quotes keep a $`,
    );
}
