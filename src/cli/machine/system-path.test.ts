import { expect, test } from "bun:test";
import { completedPath } from "./system-path.ts";

test("what a search path lacks comes behind what it has", () => {
  const system = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
  expect(completedPath(undefined)).toBe(system);
  expect(completedPath("")).toBe(system);
  expect(completedPath("/opt/bin:/usr/bin:/bin")).toBe(
    "/opt/bin:/usr/bin:/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin",
  );
});

test("one that leads to the system's programs stays as it is", () => {
  expect(completedPath("/usr/local/bin:/usr/sbin:/usr/bin")).toBeUndefined();
});
