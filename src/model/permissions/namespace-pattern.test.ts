import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { covers } from "./access.ts";
import {
  anySelects,
  intersectSelectors,
  normalizeSelectors,
  overlaps,
  selects,
} from "./namespace-pattern.ts";

const names = ["pr", "pr-1", "pr-12", "pr-2", "prod", "m", "muster", "muster-2", "shop"];
const patterns = ["p*", "pr*", "pr-*", "pr-1*", "m*", "muster*"];
const selector = fc.constantFrom(...names, ...patterns);
const list = fc.option(fc.array(selector, { maxLength: 5 }), { nil: undefined });
/** Each pattern matches a name here that no narrower selector matches. */
const samples = [...names, ...patterns.map((one) => one.replace("*", "x"))];
const fixed = { seed: 1, numRuns: 500 };

test("a pattern matches the names that begin with its prefix, but never muster", () => {
  const matched = (pattern: string): readonly string[] => names.filter((name) => selects(pattern, name));
  expect(matched("pr-*")).toEqual(["pr-1", "pr-12", "pr-2"]);
  expect(matched("pr-1*")).toEqual(["pr-1", "pr-12"]);
  expect(matched("pr-1")).toEqual(["pr-1"]);
  expect(matched("m*")).toEqual(["m", "muster-2"]);
  expect(matched("muster*")).toEqual(["muster-2"]);
  expect(selects("pr-*", "pr-1/../shop")).toBe(false);
});

test("an intersection matches exactly the names that both lists match", async () => {
  await fc.assert(
    fc.property(list, list, (a, b) => {
      const both = intersectSelectors(a, b);
      for (const name of samples)
        expect(anySelects(both, name)).toBe(anySelects(a, name) && anySelects(b, name));
    }),
    fixed,
  );
});

test("intersection is commutative, associative and idempotent", async () => {
  const and = intersectSelectors;
  await fc.assert(
    fc.property(list, list, list, (a, b, c) => {
      expect(and(a, b)).toEqual(and(b, a));
      expect(and(and(a, b), c)).toEqual(and(a, and(b, c)));
      expect(and(a, a)).toEqual(a && normalizeSelectors(a));
    }),
    fixed,
  );
});

test("two selectors overlap if some name matches both", () => {
  for (const a of [...names, ...patterns])
    for (const b of [...names, ...patterns])
      expect(overlaps(a, b), `${a} ${b}`).toBe(samples.some((name) => selects(a, name) && selects(b, name)));
});

test("a grant covers another only if it keeps every namespace", async () => {
  const some = fc.array(selector, { minLength: 1, maxLength: 4 });
  const editor = (namespaces: readonly string[]) => ({ name: "ci", role: "editor", namespaces }) as const;
  await fc.assert(
    fc.property(some, some, (now, before) => {
      const keepsAll = samples.every((name) => !anySelects(before, name) || anySelects(now, name));
      expect(covers(editor(now), editor(before))).toBe(keepsAll);
    }),
    fixed,
  );
});
