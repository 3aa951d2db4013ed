/** Generators of awkward strings and JSON values, for property tests. */
import * as fc from "fast-check";
import type { Json } from "../../model/deployment/programs.ts";

/** Lines that resemble YAML syntax or are blank. */
const line = fc.constantFrom(
  "",
  " ",
  "  ",
  "\t",
  "a",
  " a",
  "a ",
  "# a",
  "- a",
  "a: b",
  "---",
  "...",
  '"',
  "\\",
);
export const text = fc.oneof(
  fc.string({ maxLength: 12, unit: "grapheme" }).filter((value) => !value.includes("\0")),
  fc.array(line, { maxLength: 6 }).map((lines) => lines.join("\n")),
  fc.constantFrom("\r\n", "a\r\nb\r\n", "\x9b1m", "\u202ea\nb", "\ufeffa", "\u2028", "null", "~", "\x85\n a"),
  fc.constant(`${"x".repeat(60)}\n \n${"y ".repeat(60)}\n`),
);

/** Generates JSON scalars, including strings that look like numbers or booleans. */
const scalar = fc.oneof(text, fc.integer(), fc.constantFrom(null, true, 1.5, "80", "true", "1.10", "{}"));
const mapOrList = (member: fc.Arbitrary<Json>): fc.Arbitrary<Json> =>
  fc.oneof(
    fc.array(member, { maxLength: 2 }),
    fc.dictionary(fc.constantFrom("host", "port", "", "<<", "a.b", "7"), member, {
      maxKeys: 2,
      noNullPrototype: true,
    }),
  );
export const settings = mapOrList(fc.oneof(scalar, mapOrList(scalar)));
