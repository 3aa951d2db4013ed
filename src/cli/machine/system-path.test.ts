import { expect, test } from "bun:test";
import { completedPath } from "./system-path.ts";

test("missing system directories are appended to PATH", () => {
  const system = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
  expect(completedPath(undefined)).toBe(system);
  expect(completedPath("")).toBe(system);
  expect(completedPath("/opt/bin:/usr/bin:/bin")).toBe(
    "/opt/bin:/usr/bin:/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin",
  );
});

test("a PATH that contains the system directories is left unchanged", () => {
  expect(completedPath("/usr/local/bin:/usr/sbin:/usr/bin")).toBeUndefined();
});
