/** The project's files and their text, for the tests that check its rules. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";

export const root = join(import.meta.dir, "..");

export function list(...patterns: readonly string[]): readonly string[] {
  const found = patterns.flatMap((pattern) => [...new Glob(pattern).scanSync({ cwd: root, dot: true })]);
  return [...new Set(found)].toSorted();
}

export const code = list(
  ...["src", "sim", "test", "bench", "examples", "scripts"].map((top) => `${top}/**/*.{ts,tsx}`),
);
export const documents = list(
  "*.md",
  ".github/**/*.md",
  ...["docs", "examples", "bench", "sim"].map((top) => `${top}/**/*.md`),
);
const shell = list("*.sh", "scripts/*", ".ci/*");
export const texts = new Map(
  [...code, ...documents, ...shell].map((path) => [path, readFileSync(join(root, path), "utf8")]),
);

export function textOf(path: string): string {
  const text = texts.get(path);
  if (text === undefined) throw new Error(`${path} was not read`);
  return text;
}

export const isTest = (path: string): boolean => path.endsWith(".test.ts");

/** Returns the matching lines as `path:line: text`. */
export function linesWith(paths: readonly string[], pattern: RegExp): readonly string[] {
  return paths.flatMap((path) =>
    textOf(path)
      .split("\n")
      .flatMap((line, index) => (pattern.test(line) ? [`${path}:${index + 1}: ${line.trim()}`] : [])),
  );
}

/** Returns a document without its code blocks and inline code. */
export function proseOf(path: string): string {
  return textOf(path)
    .replace(/^(```|~~~)[\s\S]*?^\1/gm, "")
    .replace(/`[^`\n]*`/g, "");
}
