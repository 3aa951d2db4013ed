import { expect, test } from "bun:test";
import {
  firstStanding,
  isConfirmed,
  isUntouched,
  standingAfter,
  type Standing,
  type StandingEvent,
} from "./standing.ts";

const foundedHere = firstStanding({ isBootstrapping: true, isWritten: false });
const unwritten = firstStanding({ isBootstrapping: false, isWritten: false });
const resumed = firstStanding({ isBootstrapping: false, isWritten: true });

const after = (standing: Standing, ...news: readonly StandingEvent[]): Standing =>
  news.reduce(standingAfter, standing);

test("F6: every leader of a new cohort checks the directory until a leader has written to the log", () => {
  for (const standing of [foundedHere, unwritten]) {
    expect(after(standing, "vouched-for")).toEqual(standing);
    expect([isUntouched(standing), isConfirmed(standing)]).toEqual([true, false]);
    expect(after(standing, "written")).toEqual({ kind: "confirmed" });
  }
});

test("R3: a member from an earlier agent run is confirmed by a leader or the directory, not by a write", () => {
  expect([isUntouched(resumed), isConfirmed(after(resumed, "written"))]).toEqual([false, false]);
  expect(after(resumed, "vouched-for")).toEqual({ kind: "confirmed" });
});

test("a member that yields and then wins has the same standing as if it had never yielded", () => {
  expect(after(foundedHere, "yields", "yields", "holds")).toEqual(foundedHere);
  expect(isUntouched(after(foundedHere, "yields"))).toBe(true);
  expect(after(foundedHere, "yields", "written").kind).toBe("yielding");
  expect(after(foundedHere, "yields", "written", "holds")).toEqual({ kind: "confirmed" });
});

test("a member that is set aside stays set aside and never counts as untouched", () => {
  const aside = { kind: "set-aside", reason: "unreadable" } as const;
  expect(after(aside, "written", "vouched-for", "yields", "holds")).toEqual(aside);
  expect(isUntouched(aside)).toBe(false);
});
