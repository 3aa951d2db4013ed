import { expect, test } from "bun:test";
import type { Witness } from "../../model/fleet/witness.ts";
import { afterSurvey, reach, withSeen } from "./witness-list.ts";
import { missingFor, type Survey } from "./witness-quorum.ts";

/** Each hex digit is a machine at that position of the ring. */
const idOf = (digit: string): string => digit.padEnd(32, "0");
const entries = (digits: string, state: Witness["state"] = "member"): Witness[] =>
  digits.split("").map((name) => ({ id: idOf(name), name, state }));
const owner = (digit: string) => ({ id: idOf(digit), isNew: false });
const deadSet = (digits: string): Set<string> => new Set(digits.split("").map(idOf));
const namesIn = (list: readonly Witness[], state: Witness["state"]): string =>
  list.flatMap((one) => (one.state === state ? one.name : [])).join("");

/** Each key has the machines that respond with the same list. */
function surveyOf(lists: Record<string, readonly Witness[]>): Survey {
  return new Map(
    Object.entries(lists).flatMap(([digits, list]) =>
      digits.split("").map((digit) => [idOf(digit), { isNew: false, list }] as const),
    ),
  );
}

test("a dead machine is removed only after a quorum has stored that it is retiring", () => {
  const all = entries("abcde");
  const retiring = afterSurvey(owner("a"), all, surveyOf({ abc: all }), deadSet("de"));
  expect(namesIn(retiring, "retiring")).toBe("de");
  expect(afterSurvey(owner("a"), retiring, surveyOf({ ab: retiring, c: all }), deadSet("de"))).toEqual(
    retiring,
  );
  expect(afterSurvey(owner("a"), retiring, surveyOf({ abc: retiring }), deadSet("de"))).toEqual(
    entries("abc"),
  );
});

test("a list of three members retires none", () => {
  const all = entries("abc");
  expect(afterSurvey(owner("a"), all, surveyOf({ ab: all }), deadSet("c"))).toEqual(all);
});

test("a majority of the fleet retires no witness of a key whose majority is on the other side", () => {
  const all = entries("2468ace");
  const after = afterSurvey(owner("2"), all, surveyOf({ "2468": all }), deadSet("ace"));
  expect(after).toEqual(all);
});

test("a respondent with a newer list does not count for the quorum of an outdated one", () => {
  const newer = [...entries("abc"), ...entries("de", "entering")];
  expect(missingFor(surveyOf({ c: newer, de: entries("abcde") }), idOf("a"))).toEqual([idOf("a"), idOf("b")]);
  expect(missingFor(surveyOf({ bc: newer, de: entries("abcde") }), idOf("a"))).toBeUndefined();
});

test("an entering machine becomes a member only after a quorum has listed it", () => {
  const entering = [...entries("abc"), ...entries("d", "entering")];
  const after = (survey: Survey): string =>
    namesIn(afterSurvey(owner("a"), entering, survey, new Set()), "member");
  expect(after(surveyOf({ ad: entering, bc: entries("abc") }))).toBe("abc");
  expect(after(surveyOf({ abd: entering, c: entries("abc") }))).toBe("abcd");
});

test("a node takes over a dead member that only its neighbours have met", () => {
  const survey = surveyOf({ a: entries("abc"), b: entries("abcde") });
  expect(namesIn(afterSurvey(owner("a"), entries("abc"), survey, new Set()), "entering")).toBe("de");
});

test("hundreds of new machines evict no member, and the list stays bounded", () => {
  const added = Array.from({ length: 500 }, (_, index): Witness => {
    const name = (0x7f00 + index).toString(16);
    return { id: idOf(name), name, state: "new" };
  }).filter(({ id }) => id !== idOf("8"));
  const list = withSeen(owner("8"), [...entries("0123456789abcdef"), ...added], []);
  expect(namesIn(list, "member")).toBe("23456789abcde");
  expect(list).toHaveLength(1 + 4 * reach);
});
