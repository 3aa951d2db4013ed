import { expect, test } from "bun:test";
import { KeyReader, type Input } from "./keys.ts";

const textOf = (input: Input): string =>
  input.kind === "key" ? input.key : input.kind === "paste" ? `<${input.text}>` : input.kind;
const typed =
  "j\u001b[A\u001bOB\u001b[1;5C\u001b[6~ü日😀\u001b[0n\u001b[200~ry\u001b[A\u001b[201~\u001b[15~\u001b[[A\u0001\r\u007f\u0003";
const meant = [
  "j",
  "up",
  "down",
  "right",
  "page-down",
  "ü",
  "日",
  "😀",
  "receipt",
  "<ry\u001b[A>",
  "enter",
  "backspace",
  "interrupt",
];

test("keys are parsed the same however the bytes are split, and unknown sequences are dropped", () => {
  const bytes = Buffer.from(typed);
  for (const length of [1, 2, 3, 7, bytes.length]) {
    const reader = new KeyReader();
    const inputs: Input[] = [];
    for (let at = 0; at < bytes.length; at += length)
      inputs.push(...reader.read(bytes.subarray(at, at + length)));
    expect(inputs.map(textOf)).toEqual(meant);
  }
});

test("Escape is distinguished from an arrow key by a pause or by the next key", () => {
  const reader = new KeyReader();
  const read = (text: string) => reader.read(Buffer.from(text)).map(textOf);
  expect([read("\u001b"), reader.isUndecided, reader.pause().map(textOf)]).toEqual([[], true, ["escape"]]);
  expect(read("\u001bq")).toEqual(["escape", "q"]);
  expect([read("\u001b["), reader.pause(), read("B")]).toEqual([[], [], ["down"]]);
});
