import { expect, test } from "bun:test";
import { runProgram } from "./run-program.ts";

test("a program gets its input and environment, and both outputs are read while it runs", async () => {
  // The input is larger than a pipe buffer.
  const input = "x".repeat(200_000);
  const end = await runProgram(["sh", "-c", 'cat >&2; echo "$A$HOME"; exit 3'], { input, env: { A: "a" } });
  expect(end).toEqual({ exitCode: 3, isKilled: false, stdout: "a\n", stderr: input });
});

test("a program is killed on timeout, on abort, and when it exceeds the output limit", async () => {
  const stop = new AbortController();
  const ends = Promise.all([
    runProgram(["sleep", "100"], { timeoutMs: 10 }),
    runProgram(["sleep", "100"], { signal: stop.signal }),
    runProgram(["yes"], { outputBytesMax: 1_000 }),
  ]);
  stop.abort();
  for (const end of await ends) expect(end).toMatchObject({ exitCode: 137, isKilled: true });
});

test("rejects if the program does not exist", async () => {
  expect(await runProgram(["/no/such/program"]).catch((error: unknown) => error)).toMatchObject({
    code: "ENOENT",
  });
});
