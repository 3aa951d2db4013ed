import { expect, test } from "bun:test";
import { BufferedOutput } from "./buffered-output.ts";

test("chunks from one event loop turn are written together, and all chunks stay in order", async () => {
  const written: string[] = [];
  const output = new BufferedOutput({ write: async (data) => void written.push(String(data)) });
  for (const piece of ["a", "b", "c"]) await output.add(piece);
  await output.end();
  await output.add("d");
  await output.end();
  expect(written).toEqual(["abc", "d"]);
});

test("add waits when the buffer is full", async () => {
  const written: number[] = [];
  const output = new BufferedOutput({ write: async (data) => void written.push(data.length) });
  for (let i = 0; i < 5; i++) await output.add("x".repeat(40_000));
  expect(written).toEqual([80_000, 80_000]);
  await output.end();
  expect(written).toEqual([80_000, 80_000, 40_000]);
});

test("a failed write rejects both end and the next add", async () => {
  const output = new BufferedOutput({ write: () => Promise.reject(new Error("EPIPE")) });
  await output.add("a");
  await expect(output.end()).rejects.toThrow("EPIPE");
  await output.end().catch(() => undefined);
  await expect(output.add("b")).rejects.toThrow("EPIPE");
});
