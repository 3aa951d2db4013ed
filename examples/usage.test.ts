/** Tests the error output of the example drivers for invalid command lines. */
import { expect, test } from "bun:test";
import { join } from "node:path";

async function run(driver: string, words: readonly string[]) {
  const command = [process.execPath, join(import.meta.dir, "..", driver), ...words];
  const child = Bun.spawn(command, { stdout: "pipe", stderr: "pipe" });
  const [code, out, errors] = await Promise.all([child.exited, child.stdout.text(), child.stderr.text()]);
  return { code, out, lines: errors.trimEnd().split("\n") };
}

test.each([
  ["examples/membership.ts", []],
  ["examples/membership.ts", ["--help"]],
  ["examples/membership.ts", ["0"]],
  ["examples/membership.ts", ["65536"]],
  ["examples/membership.ts", ["7001", "other"]],
  ["examples/supervisor.ts", ["--help"]],
  ["examples/consensus.ts", ["3"]],
])("%s with %j prints one line of usage", async (driver, words) => {
  expect(await run(driver, words)).toEqual({
    code: 2,
    out: "",
    lines: [expect.stringMatching(`^usage: bun ${driver} `)],
  });
});

test("membership reports a port that is already in use", async () => {
  using taken = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => {} } });
  expect(await run("examples/membership.ts", [String(taken.port)])).toEqual({
    code: 1,
    out: "",
    lines: [expect.stringMatching(`^cannot listen on port ${taken.port}: `)],
  });
});
