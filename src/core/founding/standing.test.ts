import { expect, test } from "bun:test";
import {
  firstStanding,
  isConfirmed,
  isUntouched,
  standingAfter,
  type Standing,
  type StandingNews,
} from "./standing.ts";

const foundedHere = firstStanding({ isFounding: true, isWritten: false });
const unwritten = firstStanding({ isFounding: false, isWritten: false });
const resumed = firstStanding({ isFounding: false, isWritten: true });

const after = (standing: Standing, ...news: readonly StandingNews[]): Standing =>
  news.reduce(standingAfter, standing);

test("F6: each steward of a founding asks the guardians until one has written", () => {
  for (const standing of [foundedHere, unwritten]) {
    expect(after(standing, "vouched-for")).toEqual(standing);
    expect([isUntouched(standing), isConfirmed(standing)]).toEqual([true, false]);
    expect(after(standing, "written")).toEqual({ kind: "confirmed" });
  }
});

test("R3: what an earlier life had is confirmed by a steward or the guardians, not by a write", () => {
  expect([isUntouched(resumed), isConfirmed(after(resumed, "written"))]).toEqual([false, false]);
  expect(after(resumed, "vouched-for")).toEqual({ kind: "confirmed" });
});

test("a member that yields and holds after all is what it would have been", () => {
  expect(after(foundedHere, "yields", "yields", "holds")).toEqual(foundedHere);
  expect(isUntouched(after(foundedHere, "yields"))).toBe(true);
  expect(after(foundedHere, "yields", "written").kind).toBe("yielding");
  expect(after(foundedHere, "yields", "written", "holds")).toEqual({ kind: "confirmed" });
});

test("a member that is set aside stays so, and is never forgotten as untouched", () => {
  const aside = { kind: "set-aside", reason: "unreadable" } as const;
  expect(after(aside, "written", "vouched-for", "yields", "holds")).toEqual(aside);
  expect(isUntouched(aside)).toBe(false);
});
