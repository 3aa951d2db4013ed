import { expect, test } from "bun:test";
import { GatheredOutput } from "./gathered-output.ts";

test("pieces of one moment are written at once, later ones later, all in order", async () => {
  const written: string[] = [];
  const output = new GatheredOutput({ write: async (data) => void written.push(String(data)) });
  for (const piece of ["a", "b", "c"]) await output.add(piece);
  await output.end();
  await output.add("d");
  await output.end();
  expect(written).toEqual(["abc", "d"]);
});

test("who writes more than can be held waits", async () => {
  const written: number[] = [];
  const output = new GatheredOutput({ write: async (data) => void written.push(data.length) });
  for (let i = 0; i < 5; i++) await output.add("x".repeat(40_000));
  expect(written).toEqual([80_000, 80_000]);
  await output.end();
  expect(written).toEqual([80_000, 80_000, 40_000]);
});

test("a reader that is gone is told at the next piece, and at the end", async () => {
  const output = new GatheredOutput({ write: () => Promise.reject(new Error("EPIPE")) });
  await output.add("a");
  await expect(output.end()).rejects.toThrow("EPIPE");
  await output.end().catch(() => undefined);
  await expect(output.add("b")).rejects.toThrow("EPIPE");
});
