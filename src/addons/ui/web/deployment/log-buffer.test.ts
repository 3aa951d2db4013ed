import { expect, test } from "bun:test";
import { emptyLog, keptCharactersMax, keptLinesMax, withLines } from "./log-buffer.ts";

const line = (atMs: number, text: string, replica = 0) =>
  ({ replica, stream: "stdout", atMs, text }) as const;

test("lines of all replicas are sorted by time, and ties keep their arrival order", () => {
  const log = withLines(withLines(emptyLog, [line(1, "a"), line(3, "d"), line(3, "c")]), [line(2, "b", 1)]);
  expect(log.lines.map(({ text }) => text).join("")).toBe("abdc");
  expect(new Set(log.lines.map(({ id }) => id)).size).toBe(4);
});

test("the oldest lines are dropped when the line or size limit is exceeded", () => {
  const many = withLines(
    emptyLog,
    Array.from({ length: keptLinesMax + 5 }, (_, at) => line(at, "x")),
  );
  expect([many.lines.length, many.lines[0]?.atMs, many.count]).toEqual([keptLinesMax, 5, keptLinesMax + 5]);
  const long = withLines(
    emptyLog,
    [1, 2, 3].map((at) => line(at, "x".repeat(keptCharactersMax / 2))),
  );
  expect(long.lines.map(({ atMs }) => atMs)).toEqual([2, 3]);
});

test("a repeated note about a missing node is kept once, apart from the lines", () => {
  const note = { replica: 0, stream: "stderr", atMs: 1, text: "no response from n2", isNote: true } as const;
  expect(withLines(emptyLog, [note, note])).toMatchObject({ lines: [], warnings: [note.text] });
});
