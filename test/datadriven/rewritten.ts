/**
 * Golden-file transcripts. Each paragraph has commands, a line `----`, and their output. Lines that start
 * with `#` are comments. `REWRITE=1` writes the current output; review the diff before you commit it.
 */
import { expect, test } from "bun:test";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/**
 * Defines one test for each `*.txt` in a directory. `begin` returns the function that runs the commands of
 * one file.
 */
export function testTranscripts(directory: string, begin: () => (line: string) => readonly string[]): void {
  for (const name of readdirSync(directory).toSorted())
    test(name, () => {
      const path = join(directory, name);
      const written = readFileSync(path, "utf8");
      const actual = play(written, begin());
      if (process.env["REWRITE"] === "1") writeFileSync(path, actual);
      else expect(actual).toBe(written);
    });
}

function play(written: string, run: (line: string) => readonly string[]): string {
  const paragraphs = written.trimEnd().split(/\n{2,}/);
  const played = paragraphs.map((paragraph) => {
    const asked =
      paragraph
        .split(/^----$/m)[0]
        ?.trimEnd()
        .split("\n") ?? [];
    const commands = asked.filter((line) => !line.startsWith("#"));
    if (commands.length === 0) return asked.join("\n");
    return [...asked, "----", ...commands.flatMap(run)].join("\n");
  });
  return `${played.join("\n\n")}\n`;
}
