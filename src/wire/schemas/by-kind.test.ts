import { expect, test } from "bun:test";
import * as v from "valibot";
import { byKind } from "./by-kind.ts";

const one = v.object({ kind: v.literal("a"), count: v.number() });
const options = [one, v.object({ kind: v.picklist(["b", "c"]) })] as const;

test("byKind gives the same outputs and issues as v.variant", () => {
  const valid = [{ kind: "a", count: 1, extra: 2 }, { kind: "c" }];
  for (const input of [...valid, { kind: "a" }, { kind: "d" }, { kind: 1 }, {}, [], null, "a"])
    expect(v.safeParse(byKind(options), input)).toEqual(v.safeParse(v.variant("kind", options), input));
});

test("byKind refuses two options of one kind", () => {
  expect(() => byKind([one, one])).toThrow("each kind has one option");
});
