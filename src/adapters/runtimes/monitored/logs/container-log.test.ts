import { afterEach, beforeEach, expect, test } from "bun:test";
import { appendFileSync, mkdtempSync, renameSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readContainerLog } from "./container-log.ts";
import { keptPath, numberedPath, openLog } from "./log-files.ts";
import { LogLineReader } from "./log-line.ts";

let directory: string;
let log: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "muster-log-"));
  log = join(directory, "log");
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

const recordsOf = (...texts: readonly string[]): string =>
  texts.map((text) => `2026-01-02T03:04:05.000000000+00:00 stdout F ${text}\n`).join("");

function write(path: string, ...texts: readonly string[]): void {
  writeFileSync(path, recordsOf(...texts));
}

/** Reads the log, running `meanwhile` after the first line, and returns the lines' text. */
async function textsOver(
  meanwhile: () => void,
  range: { readonly tail?: number; readonly sinceMs?: number } = {},
): Promise<readonly string[]> {
  const texts: string[] = [];
  for await (const { text } of readContainerLog(log, {
    ...range,
    follow: false,
    signal: new AbortController().signal,
  })) {
    if (texts.length === 0) meanwhile();
    texts.push(text);
  }
  return texts;
}

test("a read includes the newest lines even if the files are rotated during it", async () => {
  write(numberedPath(log, 1), "one", "two");
  write(log, "three");
  const texts = await textsOver(() => {
    renameSync(numberedPath(log, 1), numberedPath(log, 2));
    renameSync(log, keptPath(log));
    write(log, "four");
  });
  expect(texts).toEqual(["one", "two", "three"]);
});

test("a read has no gap even if the files are deleted during it", async () => {
  write(numberedPath(log, 2), "one");
  write(numberedPath(log, 1), "two");
  write(log, "three");
  const texts = await textsOver(() => {
    for (const path of [numberedPath(log, 2), numberedPath(log, 1), log]) rmSync(path);
    write(log, "nine");
  });
  expect(texts).toEqual(["one", "two", "three"]);
});

test("a read excludes lines written after it began", async () => {
  const more = (): void => appendFileSync(log, recordsOf("five"));
  for (const [tail, texts] of [
    [undefined, ["one", "two", "three", "four"]],
    [9, ["one", "two", "three", "four"]],
    [3, ["two", "three", "four"]],
    [1, ["four"]],
  ] as const) {
    write(numberedPath(log, 1), "one", "two");
    write(log, "three", "four");
    expect(await textsOver(more, tail === undefined ? {} : { tail })).toEqual(texts);
  }
});

test("follow misses no line written while it reads the existing log", async () => {
  write(numberedPath(log, 1), "one", "two");
  write(log, "three");
  const texts: string[] = [];
  const abort = new AbortController();
  for await (const { text } of readContainerLog(log, { follow: true, tail: 2, signal: abort.signal })) {
    if (texts.length === 0) appendFileSync(log, recordsOf("four"));
    texts.push(text);
    if (text === "four") abort.abort();
  }
  expect(texts).toEqual(["two", "three", "four"]);
});

test("since finds the last line even if the file's mtime is slightly older", async () => {
  write(log, "one");
  const lineSeconds = Date.UTC(2026, 0, 2, 3, 4, 5) / 1_000;
  utimesSync(log, lineSeconds - 0.004, lineSeconds - 0.004);
  const options = { sinceMs: lineSeconds * 1_000, signal: new AbortController().signal };
  const texts = await Array.fromAsync(
    readContainerLog(log, { ...options, follow: false }),
    ({ text }) => text,
  );
  expect(texts).toEqual(["one"]);
});

test("follow receives a line written right after the previous one was read", async () => {
  write(log, "1");
  const texts: string[] = [];
  for await (const { text } of readContainerLog(log, {
    follow: true,
    signal: new AbortController().signal,
  })) {
    if (texts.push(text) === 50) break;
    setImmediate(() => appendFileSync(log, recordsOf(String(texts.length + 1))));
  }
  expect(texts).toEqual(Array.from({ length: 50 }, (_, index) => String(index + 1)));
});

const recordAt = (atMs: number, tag: string, text: string): string =>
  `${new Date(atMs).toISOString().replace("Z", "000000+00:00")} stdout ${tag} ${text}\n`;

test("since and tail select the right lines of a large file with equal times, split lines and damage", async () => {
  const lines = Array.from({ length: 3_000 }, (_, index) => ({
    atMs: 1 + Math.floor(index / 300),
    start: index % 97 === 0 ? "x".repeat(8_192) : "",
    end: String(index),
  }));
  const records = lines.map(
    ({ atMs, start, end }) => (start === "" ? "" : recordAt(atMs, "P", start)) + recordAt(atMs, "F", end),
  );
  writeFileSync(log, records.toSpliced(700, 0, `${"\0".repeat(40_000)}\n`).join(""));
  for (const sinceMs of [0, 2, 3, 4, 7, 10, 11])
    for (const tail of [1, 90, 1_500, 5_000]) {
      const expected = lines.filter(({ atMs }) => atMs >= sinceMs).slice(-tail);
      expect(await textsOver(() => {}, { sinceMs, tail })).toEqual(
        expected.map(({ start, end }) => start + end),
      );
    }
});

test("a seek to a time skips nearly all earlier lines", () => {
  writeFileSync(log, recordAt(1, "F", "old").repeat(20_000) + recordAt(2, "F", "new"));
  const file = openLog(log, new LogLineReader());
  file?.goToTime(2);
  const lines = [...(file?.lines() ?? [])];
  file?.close();
  expect(lines.at(-1)?.text).toBe("new");
  expect(lines.length).toBeLessThan(400);
});
