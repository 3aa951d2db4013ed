import { expect, test } from "bun:test";
import { lineBytesMax, LogLineReader, unfinishedStreams } from "./log-line.ts";

const at = "2026-01-02T03:04:05.123456789+00:00";
const atMs = Date.UTC(2026, 0, 2, 3, 4, 5, 123);

/** Returns the records that conmon would write for a line, split every `pieceBytes` bytes. */
function recordsOf(line: Uint8Array, pieceBytes: number): readonly Buffer[] {
  const count = Math.max(1, Math.ceil(line.length / pieceBytes));
  return Array.from({ length: count }, (_, index) =>
    Buffer.concat([
      Buffer.from(`${at} stdout ${index === count - 1 ? "F" : "P"} `),
      line.subarray(index * pieceBytes, (index + 1) * pieceBytes),
    ]),
  );
}

const textsOf = (records: readonly Buffer[]): readonly string[] => {
  const reader = new LogLineReader();
  return records.flatMap((bytes) => reader.read(bytes)?.text ?? []);
};

test("a full record is parsed as one line", () => {
  expect(new LogLineReader().read(Buffer.from(`${at} stdout F a  b `))).toEqual({
    stream: "stdout",
    atMs,
    text: "a  b ",
  });
  expect(new LogLineReader().read(Buffer.from(`${at} stderr F `))).toEqual({
    stream: "stderr",
    atMs,
    text: "",
  });
  expect(new LogLineReader().read(Buffer.from(`${at} stderr F`))).toEqual({
    stream: "stderr",
    atMs,
    text: "",
  });
});

test("partial records of one stream are joined across records of the other", () => {
  const reader = new LogLineReader();
  expect(reader.read(Buffer.from(`${at} stdout P one `))).toBeUndefined();
  expect(reader.read(Buffer.from(`${at} stderr F oh`))?.text).toBe("oh");
  expect(reader.read(Buffer.from("2026-01-02T03:04:06Z stdout F two"))).toEqual({
    stream: "stdout",
    atMs,
    text: "one two",
  });
});

test("multi-byte characters survive a split at any byte", () => {
  const text = "aé€😀".repeat(50);
  for (const pieceBytes of [1, 2, 3, 5, 7])
    expect(textsOf(recordsOf(Buffer.from(text), pieceBytes))).toEqual([text]);
});

test("a line over the limit is split at character boundaries", () => {
  for (const first of ["", "a", "ab", "abc"]) {
    const text = first + "😀".repeat(lineBytesMax / 2);
    const texts = textsOf(recordsOf(Buffer.from(text), 8192));
    expect(texts.length).toBeGreaterThan(1);
    expect(texts.join("")).toBe(text);
  }
  const fitting = "x".repeat(lineBytesMax);
  expect(textsOf([...recordsOf(Buffer.from(`${fitting}y`), lineBytesMax)])).toEqual([fitting, "y"]);
});

test("invalid UTF-8 becomes U+FFFD", () => {
  expect(textsOf(recordsOf(Buffer.from([0x61, 0xe9, 0x62]), 8192))).toEqual(["a\ufffdb"]);
});

test("rest returns a partial line, and its late terminator adds no empty line", () => {
  const reader = new LogLineReader();
  expect(reader.read(Buffer.from(`${at} stdout P why`))).toBeUndefined();
  expect(reader.rest()).toEqual([{ stream: "stdout", atMs, text: "why" }]);
  expect(reader.rest()).toEqual([]);
  expect(reader.read(Buffer.from(`${at} stdout F `))).toBeUndefined();
  expect(reader.read(Buffer.from(`${at} stdout F `))?.text).toBe("");
});

test("unfinishedStreams lists the streams that end in a partial line", () => {
  const records = [`${at} stdout P a`, `${at} stderr F b`, "2026 stdout P c", `${at} stderr P d`, ""];
  expect(unfinishedStreams(records.join("\n"))).toEqual([
    { stream: "stdout", time: "2026" },
    { stream: "stderr", time: at },
  ]);
  expect(unfinishedStreams([...records, `${at} stdout F`, `${at} stderr F`].join("\n"))).toEqual([]);
});

test("malformed records are skipped", () => {
  for (const record of ["", "nonsense", `${at} stdin F x`, `${at} stdout Q x`])
    expect(new LogLineReader().read(Buffer.from(record))).toBeUndefined();
});
