import { afterEach, beforeEach, expect, test } from "bun:test";
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ServiceAddresses, unusedKept } from "./service-addresses.ts";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "muster-services-"));
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

const open = (range = "10.223.0.0/29"): ServiceAddresses =>
  new ServiceAddresses(join(directory, "state/addresses"), () => range);
const deployment = (digit: string): string => digit.repeat(32);
const none = (): boolean => false;

test("addresses and the range persist across restarts", () => {
  const first = open();
  expect(first.of(deployment("a"), none)).toBe("10.223.0.1");
  expect(first.of(deployment("b"), none)).toBe("10.223.0.2");
  const next = open("172.29.0.0/16");
  expect(next.range).toBe("10.223.0.0/29");
  expect(next.of(deployment("c"), none)).toBe("10.223.0.3");
  expect(next.of(deployment("a"), none)).toBe("10.223.0.1");
});

test("when the range is exhausted, the oldest unused address is reassigned", () => {
  const addresses = open();
  for (const digit of "abcdef") addresses.of(deployment(digit), none);
  const isUsed = (id: string): boolean => id === deployment("a");
  expect(addresses.of(deployment("1"), isUsed)).toBe("10.223.0.2");
  expect(addresses.of(deployment("2"), isUsed)).toBe("10.223.0.3");
  expect(() => addresses.of(deployment("3"), () => true)).toThrow("10.223.0.0/29");
  // The deployment's old address has been reassigned.
  expect(open().of(deployment("b"), isUsed)).toBe("10.223.0.4");
});

test("a line truncated by a power failure does not affect other lines", () => {
  open().of(deployment("a"), none);
  appendFileSync(join(directory, "state/addresses"), "10.223.0.2 bbb");
  open().of(deployment("c"), none);
  const last = open();
  expect(last.of(deployment("a"), none)).toBe("10.223.0.1");
  expect(last.of(deployment("c"), none)).toBe("10.223.0.2");
});

const numbered = (number: number): string => number.toString(16).padStart(32, "0");
const lineCount = (): number => readFileSync(join(directory, "state/addresses"), "utf8").split("\n").length;

test("a long file keeps the addresses in use and the newest others, and reuses none of the rest early", () => {
  const addresses = open("10.223.0.0/16");
  const isUsed = (id: string): boolean => id === deployment("a");
  for (const digit of "abc") addresses.of(deployment(digit), isUsed);
  for (let number = 0; number < 2 * unusedKept; number++) addresses.of(numbered(number), isUsed);
  addresses.release(deployment("b"));
  addresses.compact(isUsed);
  expect(lineCount()).toBeLessThan(unusedKept + 10);
  for (const one of [open(), addresses]) {
    expect(one.of(deployment("a"), isUsed)).toBe("10.223.0.1");
    expect(one.of(deployment("b"), isUsed)).toBe("10.223.0.2");
    expect(one.of(numbered(2 * unusedKept - 1), isUsed)).toBe("10.223.7.211");
    expect(one.of(deployment("c"), isUsed)).toBe("10.223.7.212");
  }
});

test("the file of a small range stays short, although its addresses are reassigned again and again", () => {
  const addresses = open();
  for (let number = 0; number < 2 * unusedKept; number++) addresses.of(numbered(number), none);
  const last = addresses.of(deployment("a"), none);
  addresses.compact(none);
  expect(lineCount()).toBeLessThan(10);
  expect(open().of(deployment("a"), none)).toBe(last);
});
