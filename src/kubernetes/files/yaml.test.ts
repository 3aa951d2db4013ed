/** The expected values are those that `kubectl label --local -o json` 1.34 prints for the same text. */
import { expect, test } from "bun:test";
import { placeIn } from "../../manifest/yaml/tree.ts";
import { ok } from "../../model/outcome.ts";
import { parseYamlValue, readYaml, valueOf } from "./yaml.ts";

test.each<[string, unknown]>([
  ["[y, yes, on, TRUE, n, NO, Off, yEs, 'yes']", [true, true, true, true, false, false, false, "yEs", "yes"]],
  ["[0755, 0o17, 089, 0x1F, -0b11, 1_000, +1, -0]", [493, 15, 89, 31, -3, 1000, 1, 0]],
  ["[1e3, 1., -.5, 1.10, 1e, 1e999, _1, ._5]", [1000, 1, -0.5, 1.1, "1e", "1e999", "_1", "._5"]],
  ["[22:22, 2001-01-01, ~, Null, nULL, =]", ["22:22", "2001-01-01", null, null, "nULL", "="]],
  ["[!!str 1, !!int '1', !!bool 'yes', !!binary aGk=, !other 1]", ["1", 1, true, "hi", "1"]],
  ["{y: 1, 010: 2}", { true: 1, 8: 2 }],
  ["{a: {x: 1}, a: {z: 2}}", { a: { z: 2 } }],
  ["{a: 1, <<: [{a: 2, b: 2, c: 2}, {b: 3}], c: 1}", { a: 2, b: 2, c: 1 }],
  [
    'q:\n  r: "a\nb\n  c"\n  s: [1,\n  2,\n3\n]\n  t: "x"#c\n  "u": |\n    "a\n    b"\n',
    { q: { r: "a b c", s: [1, 2, 3], t: "x", u: '"a\nb"\n' } },
  ],
  ['{\n\t"__proto__": {"constructor": 1}\n}', JSON.parse('{"__proto__": {"constructor": 1}}')],
])("%j is read as kubectl reads it", (text, value) => {
  expect(parseYamlValue(text)).toEqual(ok(value));
});

test("concatenated JSON objects are documents that keep their positions", () => {
  const { trees, errors } = readYaml('{"a": "}{"}{"a": 2}\n\n{\n "a": 3\n}\n', "f");
  expect([trees.map(valueOf), errors]).toEqual([[{ a: "}{" }, { a: 2 }, { a: 3 }], []]);
  expect(trees.map((tree) => placeIn(tree, ["a"], "key"))).toMatchObject([
    { line: 1, column: 2 },
    { line: 1, column: 13 },
    { line: 4, column: 2 },
  ]);
});

const bomb = Array.from({ length: 30 }, (_, at) => `a${at + 1}: &a${at + 1} [*a${at}, *a${at}]`).join("\n");

test.each([
  ["a number must be finite", "a: .inf"],
  ["line 1: Missing closing", 'a: "x\nb: "y"'],
  ["too many values", `a0: &a0 x\n${bomb}`],
  ["larger than 16 MiB", `a0: &a0 ${"x".repeat(50_000)}\n${bomb}`],
  ["nested more than 100", "a: &a [*a]"],
  ["invalid escape sequence; use", String.raw`a: "\Upassword"`],
  ["found 2", "a: 1\n---\na: 2"],
])("invalid input is refused with %j", (message, text) => {
  expect(parseYamlValue(text)).toEqual({ ok: false, error: expect.stringContaining(message) });
});
