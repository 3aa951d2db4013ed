import { expect, test } from "bun:test";
import { errorLines } from "./error-lines.ts";

test("lines are dropped without an error when the reader has gone", async () => {
  const gone = new Error("EPIPE: broken pipe, write");
  let asked = 0;
  const write = errorLines({
    write: (line) => String(line).length,
    flush: () => {
      asked += 1;
      if (asked === 1) throw gone;
      return Promise.reject(gone);
    },
  });
  write("one\n");
  write("two\n");
  // An unhandled rejection would fail the test during this wait.
  await Bun.sleep(0);
  expect(asked).toBe(2);
});

test("buffering for a slow reader is bounded, and resumes when it catches up", async () => {
  const flushed = Promise.withResolvers<number>();
  let characters = 0;
  const write = errorLines({
    write: (line) => (characters += String(line).length),
    flush: () => flushed.promise,
  });
  const line = `${"x".repeat(99_999)}\n`;
  for (let i = 0; i < 100; i++) write(line);
  expect(characters).toBe(1_000_000);
  flushed.resolve(0);
  await flushed.promise;
  write(line);
  expect(characters).toBe(1_100_000);
});
