import { expect, test } from "bun:test";
import { escapeReferences, expander } from "./expansion.ts";

const values = new Map(
  Object.entries({ A: "a", EMPTY: "", NESTED: "$(A)$$ $&", LARGE: "x".repeat(100_000) }),
);
const open = () =>
  expander((name) => {
    const text = values.get(name);
    return text === undefined ? undefined : { text, isSecret: name === "A" };
  });

test.each([
  ["$(A)-$(A)$(EMPTY)", "a-a"],
  ["$$(A) $$$(A) $$", "$(A) $a $"],
  ["$(B) $() $A ${A} $", "$(B) $() $A ${A} $"],
  ["$(echo $$ $(A))", "$(echo $$ $(A))"],
  ["$(A $$", "$(A $"],
  ["$(NESTED)", "$(A)$$ $&"],
])("%s expands to %s, and is unchanged after escaping", (source, expanded) => {
  expect(open()(source, "it").text).toBe(expanded);
  expect(open()(escapeReferences(source), "it").text).toBe(source);
});

test("only a text with a secret value is secret", () => {
  const expand = open();
  expect(["$(A)$(EMPTY)", "$$(A)"].map((text) => expand(text, "it").isSecret)).toEqual([true, false]);
});

test("growth is limited for one text, and for all texts together", () => {
  expect(() => open()("$(LARGE)$(LARGE)", "X")).toThrow("X expands to more than 127 KiB");
  const expand = open();
  expect(() => Array.from({ length: 11 }, () => expand("$(LARGE)", "X"))).toThrow("more than 1024 KiB");
});
