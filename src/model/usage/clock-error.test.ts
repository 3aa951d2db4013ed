import { expect, test } from "bun:test";
import { clockErrorOf, type ClockError } from "./clock-error.ts";

const now = 1_800_000_000_000;

test.each<[string, number, number[], ClockError | undefined]>([
  ["a lone machine", now, [], undefined],
  ["a lone machine in 1970", 5, [], { kind: "unset" }],
  ["a fleet in 1970", 5, [5, 900], { kind: "unset" }],
  ["the only machine that is not in 1970", now, [5, 5], undefined],
  ["one of two machines in 1970", 5, [now], { kind: "wrong", aheadMs: 5 - now }],
  ["one of two machines that differ", now, [now + 100], { kind: "mismatch", aheadMs: -100 }],
  ["a machine of the majority", now, [now + 1, now + 100], undefined],
  ["the outvoted machine", now + 100, [now, now], { kind: "wrong", aheadMs: 100 }],
  ["a machine in a tie", now, [now, now - 100, now - 100], { kind: "mismatch", aheadMs: 100 }],
])("the clock of %s is judged", (_, ownMs, othersMs, error) => {
  expect(clockErrorOf(ownMs, othersMs, 10)).toEqual(error);
});
