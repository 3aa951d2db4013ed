import { expect, test } from "bun:test";
import { redraw } from "./readings.ts";

test("no line reaches the last column, where it would wrap", () => {
  const drawn = redraw("12345678\nab\n", { columns: 6, rows: 9 });
  expect(drawn).toBe("\u001b[H12345\u001b[K\nab\u001b[K\n\u001b[J");
});
