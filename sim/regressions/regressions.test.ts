/** Each regression test fails when its fix is undone. A normal run only checks that the rows are up to date. */
import { expect, test } from "bun:test";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { lowBounds } from "../../bench/churn/low-bounds.ts";
import { errorMessage } from "../../src/model/error-message.ts";
import { isLong } from "../../test/rounds.ts";
import { mutants } from "../replication/mutants.ts";
import { patchedSource } from "./patch.ts";
import type { Regression } from "./regression.ts";
import { regressions } from "./rows.ts";

const root = Bun.fileURLToPath(new URL("../../", import.meta.url));
const preload = Bun.fileURLToPath(new URL("./preload.ts", import.meta.url));
const isRoot = process.getuid?.() === 0;
/** These errors indicate a broken patch or a hang, and not a test that detects the bug. */
const accidentalErrors = new Set(["ReferenceError", "SyntaxError", "TypeError", "TimeoutError"]);

test("each patch matches the source exactly once", async () => {
  const ofStorms = Object.values(mutants).map((mutant) => [mutant]);
  const stale: string[] = [];
  for (const patches of [...regressions.map((row) => row.patches), ...ofStorms, lowBounds])
    for (const { file } of patches)
      await patchedSource(file, patches).catch((error: unknown) => stale.push(errorMessage(error)));
  expect(
    stale,
    "Update these patches in sim/regressions/, sim/replication/mutants.ts or bench/churn/.",
  ).toEqual([]);
});

test("each regression names a test that exists", async () => {
  const missing: string[] = [];
  for (const { testFile, testName, isNameGenerated = false } of regressions) {
    const source = await Bun.file(`${root}${testFile}`).text();
    if (!isNameGenerated && !source.includes(testName)) missing.push(`${testFile}: ${testName}`);
  }
  expect(missing).toEqual([]);
});

test("the description of a bug selects only its own row", () => {
  const bugs = regressions.map(({ bug }) => bug);
  expect(bugs.filter((bug) => bugs.filter((other) => other.includes(bug)).length > 1)).toEqual([]);
});

/** Runs the row's test without the fix. It needs its own process, because a module loads only once. */
async function runWithoutFix(row: Regression): Promise<{ errorTypes: string[]; output: string }> {
  const flags = ["--preload", preload, "--test-name-pattern", RegExp.escape(row.testName)];
  const directory = await mkdtemp(`${tmpdir()}/muster-regression-`);
  const report = Bun.file(`${directory}/junit.xml`);
  try {
    await using child = Bun.spawn(
      [
        process.execPath,
        "test",
        ...flags,
        "--reporter=junit",
        `--reporter-outfile=${report.name}`,
        row.testFile,
      ],
      {
        cwd: root,
        env: { ...process.env, LONG: "0", RUN_SEED: "1", BUG: row.bug },
        stdout: "ignore",
        stderr: "pipe",
      },
    );
    const [output] = await Promise.all([child.stderr.text(), child.exited]);
    // A file that does not load prints no line for the test.
    const hasFailed = output
      .split("\n")
      .some((line) => line.startsWith("(fail)") && line.includes(row.testName));
    const failures = hasFailed ? [...(await report.text()).matchAll(/<failure type="(\w+)"/g)] : [];
    return { errorTypes: failures.map(([, type = ""]) => type), output };
  } finally {
    await rm(directory, { recursive: true });
  }
}

if (!isLong) console.log("skipped: the regression tests run without their fixes in ./check.sh long");
else if (!isRoot) console.log("skipped: the regressions whose tests are in test/ need root");

for (const row of isLong ? regressions : [])
  test.skipIf(row.testFile.startsWith("./test/") && !isRoot)(`a test fails if ${row.bug}`, async () => {
    const { errorTypes, output } = await runWithoutFix(row);
    expect(
      errorTypes.filter((type) => !accidentalErrors.has(type)),
      output,
    ).not.toEqual([]);
  });
