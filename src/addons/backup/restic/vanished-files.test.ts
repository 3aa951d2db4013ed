import { expect, test } from "bun:test";
import { lacksOnlyVanishedFiles } from "./vanished-files.ts";

const line = (error: object, during = "archival"): string =>
  JSON.stringify({ message_type: "error", error, during, item: "/data/a" });
const vanished = line({ message: "lstat /data/a: no such file or directory" });
const accepts = (exitCode: number, ...lines: readonly string[]): boolean =>
  lacksOnlyVanishedFiles({ exitCode, stdout: "", stderr: lines.join("\n"), idleMs: 0 });

test("an upload may lack deleted files, in the words of restic 0.14 and 0.18", () => {
  expect(accepts(3, vanished, line({ Op: "lstat", Err: 2 }), line({}, "scan"))).toBe(true);
});

test("an upload must not lack a file that is unreadable, or whose error is unknown", () => {
  const unreadable = line({ message: "read /data/no such file or directory: input/output error" });
  for (const other of [unreadable, line({}), vanished.slice(0, -1)])
    expect(accepts(3, vanished, other)).toBe(false);
  expect([accepts(3), accepts(1, vanished), accepts(3, vanished, " ".repeat(2 ** 20))]).not.toContain(true);
});
