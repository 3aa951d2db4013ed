/** The rules that keep the tests fast and reliable. docs/internals/testing.md gives their reasons. */
import { expect, test } from "bun:test";
import { labName } from "./e2e/binary.ts";
import timings from "./timings.json";
import { code, isTest, linesWith, textOf } from "./tree.ts";

const self = "test/test-rules.test.ts";
const tests = code.filter((path) => (isTest(path) || path.startsWith("test/")) && path !== self);

test("a skipped test prints the reason", () => {
  const alone = linesWith(tests, /\b(test|it|describe)\.(only|todo)\b/);
  const silent = tests
    .filter((path) => /\b(test|it|describe)\.(skip|skipIf)\b/.test(textOf(path)))
    .filter(
      (path) => !/\b(canRun|canRunGuest|canReplicate|hasPrograms)\(|console\.(warn|log)\(/.test(textOf(path)),
    );
  expect([...alone, ...silent]).toEqual([]);
});

test("a property test awaits its result", () => {
  // Otherwise the test ends before the property is checked.
  expect(linesWith(tests, /(?<!await )\bfc\.assert\(/)).toEqual([]);
});

test("tests wait for conditions, not for time", () => {
  // A sleep is allowed between two polls of a condition, or to inject a fault if a comment above it gives the
  // reason.
  const pollers = /\bwaitFor\b/;
  const breaches = tests.flatMap((path) => {
    const lines = textOf(path).split("\n");
    return lines.flatMap((line, index) => {
      if (!/Bun\.sleep\(|sleepSync\(|=> setTimeout\((resolve|done|r)\b/.test(line)) return [];
      const before = lines.slice(Math.max(0, index - 12), index + 1).join("\n");
      const isPolling = /\b(while|for) ?\(/.test(before) || pollers.test(before);
      const isExplained = /^\s*\/\/ /.test(lines[index - 1] ?? "");
      return isPolling || isExplained ? [] : [`${path}:${index + 1}: ${line.trim()}`];
    });
  });
  expect(breaches).toEqual([]);
});

/** Returns the assertions in a source text that put an upper bound on a value which comes from a real clock. */
function realTimeBounds(text: string): readonly string[] {
  const sources = [String.raw`(?:performance|Date)\.now\(\)`, String.raw`Bun\.nanoseconds\(\)`];
  // A variable or function that is computed from a clock is a clock too.
  for (const [, name, value = ""] of text.matchAll(/\b(\w+)(?:: \w+)? \+?= ([^;{]*)/g))
    if (new RegExp(sources.join("|")).test(value)) sources.push(String.raw`\b${name}\b`);
  const bounds = text.matchAll(/expect\(((?:(?!expect\()[^;])*?)\)\s*\.toBeLessThan(?:OrEqual)?\(/g);
  return [...bounds].flatMap(([all, value = ""]) => (new RegExp(sources.join("|")).test(value) ? [all] : []));
}

test("an upper bound on real time is recognized, and a lower bound or a count is not", () => {
  const start = "const began = performance.now(); work(); const tookMs = performance.now() - began;";
  expect(realTimeBounds(`${start} expect(tookMs).toBeLessThan(50);`)).toHaveLength(1);
  expect(
    realTimeBounds(`${start} const best = Math.min(tookMs, 9); expect(best)\n.toBeLessThanOrEqual(5);`),
  ).toHaveLength(1);
  expect(realTimeBounds("expect(Date.now() - began, 'slow').toBeLessThan(50);")).toHaveLength(1);
  expect(
    realTimeBounds(`${start} expect(tookMs).toBeGreaterThan(50); expect(calls).toBeLessThan(3);`),
  ).toEqual([]);
});

test("no test has an upper bound on real time", () => {
  const hint = "A busy machine breaks these. Assert an error code, an order of events, a count or CPU time.";
  const bounds = tests.flatMap((path) => realTimeBounds(textOf(path)).map((one) => `${path}: ${one}`));
  expect(bounds, hint).toEqual([]);
});

test("no test has a timeout of its own", () => {
  const hint = "test/preload.ts sets one timeout for all tests.";
  // A test or hook, the lines that are indented further, and a number after its body.
  const own = /^( *)(?:test|before|after).*\{\n(?:(?:\1 .*)?\n)*\1\}, \d|^ *setDefaultTimeout\(/m;
  const breaches = tests.filter((path) => path !== "test/preload.ts" && own.test(textOf(path)));
  expect(breaches, hint).toEqual([]);
});

test("a simulation leaves no child process or server to the next file", () => {
  const hint = "Simulations are not isolated. Declare it with `using`, which ends it with the test.";
  const simulations = code.filter((path) => path.startsWith("sim/"));
  const unowned =
    /(?<!\busing \w+ = (?:await )?)\bBun\.(spawn|serve|listen|udpSocket)\(|"node:(child_process|net|http)"/;
  expect(linesWith(simulations, unowned), hint).toEqual([]);
});

test("tests draw random numbers from a seed", () => {
  expect(linesWith(tests, /\bMath\.random\b/), "Use createRng(runSeed).").toEqual([]);
});

test("test/timings.json lists exactly the queued test files", () => {
  const hint =
    "TIMINGS=1 ./check.sh contract integration e2e measures them; an estimate will do for a new file.";
  const queued = code.filter((path) => isTest(path) && /^test\/(contract|integration|e2e)\//.test(path));
  expect(Object.keys(timings.files).toSorted(), hint).toEqual(queued);
});

test("labs of different test files or subjects have different names", () => {
  expect(labName("stores")).toBe(labName("stores", import.meta.path));
  expect(labName("stores")).not.toBe(labName("stored"));
  expect(labName("stores", "/clone/a.test.ts")).not.toBe(labName("stores", "/clone/b.test.ts"));
});
