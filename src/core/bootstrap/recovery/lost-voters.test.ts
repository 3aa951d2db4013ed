import { expect, test } from "bun:test";
import { lostVoters, type KeptLog } from "./lost-voters.ts";

function lost(output: Readonly<Record<string, KeptLog | undefined>>, voters: string, suspects = ""): string {
  const isSuspect = (node: string): boolean => suspects.includes(node);
  return lostVoters([...voters], new Map(Object.entries(output)), isSuspect).join("");
}

const upTo = (index: number, decided = index): KeptLog => ({ index, decided });

test("A9: a voter without a log is lost, and a lagging voter is not", () => {
  expect(lost({ a: upTo(9), b: upTo(4) }, "abc")).toBe("c");
  expect(lost({ a: upTo(9), b: upTo(4) }, "abc", "c")).toBe("");
  expect(lost({ a: upTo(9), b: undefined }, "abc")).toBe("bc");
  // The last entry was still being replicated when all voters restarted.
  expect(lost({ a: upTo(9, 8), b: upTo(8, 7), c: upTo(8, 7) }, "abc")).toBe("");
});

test("A9: voters are lost if at least half of them lack a committed entry", () => {
  expect(lost({ a: upTo(9), b: upTo(4), c: upTo(4) }, "abc")).toBe("bc");
  // A single voter and two learners.
  expect(lost({ a: upTo(22), b: upTo(40), c: upTo(31) }, "a")).toBe("a");
  expect(lost({ a: upTo(9), b: upTo(4) }, "ab")).toBe("b");
});
