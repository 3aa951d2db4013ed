import { expect, test } from "bun:test";
import { redraw } from "./usage-samples.ts";

test("redraw truncates lines before the last column, so that they do not wrap", () => {
  const drawn = redraw("12345678\nab\n", { columns: 6, rows: 9 });
  expect(drawn).toBe("\u001b[H12345\u001b[K\nab\u001b[K\n\u001b[J");
});
