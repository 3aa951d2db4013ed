import { expect, test } from "bun:test";
import { parseHealthCheck } from "./health-check.ts";

test("a health check is read as Docker writes it", () => {
  const written = { Test: ["CMD-SHELL", "curl -f http://localhost/ || exit 1"], Interval: 5e9, Retries: 2 };
  expect(parseHealthCheck(written, undefined)).toEqual({
    command: ["/bin/sh", "-c", "curl -f http://localhost/ || exit 1"],
    intervalMs: 5_000,
    retries: 2,
  });
  const command = { Test: ["CMD", "/healthcheck"], Interval: 0, Timeout: 3e9, StartPeriod: 1e9 };
  expect(parseHealthCheck(command, undefined)).toEqual({
    command: ["/healthcheck"],
    timeoutMs: 3_000,
    startPeriodMs: 1_000,
  });
});

test("a CMD-SHELL health check uses the image's shell", () => {
  const written = { Test: ["CMD-SHELL", "true"] };
  expect(parseHealthCheck(written, ["/bin/bash", "-ec"])?.command).toEqual(["/bin/bash", "-ec", "true"]);
});

test.each([undefined, null, {}, { Test: null }, { Test: [] }, { Test: ["NONE"] }, { Test: ["CMD"] }, "true"])(
  "%p is parsed as no health check",
  (written) => {
    expect(parseHealthCheck(written, null)).toBeUndefined();
  },
);
