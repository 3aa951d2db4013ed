import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { formatBytes } from "../../format/bytes.ts";
import { formatCpu } from "../../format/cpu.ts";
import { parseCpu, parseMemory, parseQuantity, parseDuration } from "./quantity.ts";

const Mi = 2 ** 20;

test("an amount in another tool's units is rejected with the correct spelling as a hint", () => {
  const saysOf = (outcome: ReturnType<typeof parseCpu>): string => (outcome.ok ? "" : outcome.error);
  for (const [text, ours] of [
    ["1g", "1Gi"],
    ["512MB", "512Mi"],
    ["512m", "512Mi"],
    ["1.5GiB", "1.5Gi"],
  ] as const)
    expect(saysOf(parseMemory(text))).toEndWith(`write ${ours}`);
  expect(saysOf(parseCpu("500M"))).toEndWith("write 500m");
  expect(saysOf(parseCpu("2Gi"))).toContain("Gi is for bytes");
  expect(parseCpu("1k").ok).toBe(true);
});

describe("quantities", () => {
  test.each([
    ["0", 0],
    ["1.", 1],
    [".5", 1],
    ["1.5k", 1500],
    ["1E", 10 ** 18],
    ["1e3", 1000],
    ["1E-1", 1],
    ["1e-999", 1],
    ["12.5Ki", 12_800],
    ["1n", 1],
    ["0.1Mi", 104_858],
    ["+5", 5],
    ["-0", 0],
  ])("%s is %d", (text, value) => {
    const parsed = parseQuantity(text, 1n);
    // Values beyond the safe integer range are rejected.
    if (value > Number.MAX_SAFE_INTEGER) expect(parsed).toEqual({ ok: false, error: "is too large" });
    else expect(parsed).toEqual({ ok: true, value });
  });

  test.each([
    "",
    "x",
    "1x",
    "1 Mi",
    "Mi",
    "1e",
    "1e1000",
    "--1",
    "1.2.3",
    "0x10",
    "1_000",
    "1mi",
    "1KI",
    "٣",
    "1e3Mi",
    "NaN",
    "Infinity",
  ])("%p is rejected", (text) => {
    const parsed = parseQuantity(text, 1n);
    if (text === "1e") expect(parsed.ok).toBe(false);
    expect(parsed.ok).toBe(false);
  });

  test("binary and decimal notations of a number parse to the same value", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 2 ** 30 }), (count) => {
        expect(parseQuantity(`${count}Ki`, 1n)).toEqual(parseQuantity(`${count * 1024}`, 1n));
        expect(parseQuantity(`${count}m`, 1000n)).toEqual({ ok: true, value: count });
        expect(parseQuantity(`${count / 1000}`, 1000n)).toEqual({ ok: true, value: count });
      }),
    );
  });
});

describe("resource amounts and durations", () => {
  test("CPU is parsed in cores or millicores and rounded up", () => {
    expect(["500m", "0.5", "2", "0.0001", "1u"].map(parseCpu)).toEqual(
      [500, 500, 2000, 1, 1].map((value) => ({ ok: true as const, value })),
    );
    expect(parseCpu("-1")).toEqual({ ok: false, error: "must not be negative" });
  });

  test("memory is parsed in bytes, and an implausibly small amount is rejected", () => {
    expect(["0", "64Mi", "1G", "1.5Gi"].map(parseMemory)).toEqual(
      [0, 64 * Mi, 10 ** 9, 1.5 * 1024 * Mi].map((value) => ({ ok: true as const, value })),
    );
    expect(parseMemory("64m")).toEqual({
      ok: false,
      error: "is less than a byte: m means thousandths, write 64Mi",
    });
    expect(parseMemory("64")).toEqual({ ok: false, error: "is less than 1Mi" });
  });

  test("durations are parsed to milliseconds", () => {
    expect(["10", "10s", "1.5s", "500ms", "2m", "1h", "30d"].map(parseDuration)).toEqual(
      [10_000, 10_000, 1500, 500, 120_000, 3_600_000, 2_592_000_000].map((value) => ({
        ok: true as const,
        value,
      })),
    );
    expect(["1m30s", "1h0.5m250ms"].map(parseDuration)).toEqual(
      [90_000, 3_630_250].map((value) => ({ ok: true as const, value })),
    );
    for (const text of ["", "s", "-1s", "1w", "1 s", "1e3", "30s1m", "1m1m", "1m30", "1.2.3s"])
      expect(parseDuration(text).ok).toBe(false);
  });

  test("CPU and byte amounts are formatted with units", () => {
    expect([formatCpu(500), formatCpu(2000), formatCpu(0)]).toEqual(["500m", "2", "0"]);
    expect([formatBytes(0), formatBytes(64 * Mi), formatBytes(1.5 * 1024 * Mi), formatBytes(1000)]).toEqual([
      "0",
      "64Mi",
      "1.5Gi",
      "1000",
    ]);
  });
});
