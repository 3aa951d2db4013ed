/**
 * Property tests: any Compose input is either converted or rejected with a position, and never silently
 * altered.
 */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { refused } from "../../model/outcome.ts";
import { splitArguments } from "./amounts.ts";
import { readCompose } from "./compose.ts";
import { parseEnvLines } from "./files/env-lines.ts";
import { notedKeys, refusedKeys } from "../validation/not-supported.ts";
import { supportedKeys } from "./services/service-keys.ts";
import { interpolate } from "./files/variables.ts";
import { rounds } from "../../../test/rounds.ts";

const runs = { numRuns: rounds(60, 300) };
const nowhere = {
  env: {},
  architecture: "amd64",
  folder: "/srv/shop",
  read: () => refused({ isMissing: true, message: "is not there" }),
  stat: () => undefined,
  filesBelow: () => undefined,
  isEmpty: () => true,
  isChangedSince: () => false,
};
const read = (value: unknown) =>
  readCompose([{ name: "compose.yaml", text: JSON.stringify(value) }], {}, nowhere);

test("any service becomes a deployment or is rejected with a position", async () => {
  const scalar = fc.oneof(
    fc.constantFrom("a", "a:b", "/a:/b", "80:80", "1g", "10s", "no", "true", "[", "$X", "${X:-1}", "${"),
    fc.string({ maxLength: 6 }),
    fc.integer(),
    fc.boolean(),
    fc.constant(null),
  );
  const value = fc.oneof(
    scalar,
    fc.array(scalar, { maxLength: 3 }),
    fc.dictionary(fc.constantFrom("a", "test", "limits", "source", "target", "type", "driver"), scalar),
  );
  const known = [...supportedKeys, ...Object.keys(notedKeys), ...Object.keys(refusedKeys)];
  const key = fc.constantFrom(...known, "extends");
  await fc.assert(
    fc.property(fc.dictionary(key, value, { maxKeys: 5 }), (service) => {
      const outcome = read({ services: { a: { image: "x", ...service } } });
      if (outcome.ok) expect(outcome.value.specs.map(({ name }) => name)).toEqual(["a"]);
      else
        for (const fault of outcome.error)
          expect(fault.message === "" || fault.file === undefined).toBe(false);
    }),
    runs,
  );
});

test("text with doubled dollar signs survives interpolation", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom("$", "{", "}", "A", ":", "-", " ", "é") }), (text) => {
      const filled = interpolate(text.replaceAll("$", "$$$$"), () => "value");
      expect(filled.ok && filled.value.text).toBe(text);
    }),
    runs,
  );
});

test("single-quoted text is one argument, and one value in an .env file", async () => {
  await fc.assert(
    fc.property(
      fc.string({ unit: fc.constantFrom("a", " ", "#", "$", '"', "\n", ";", "é", "=") }),
      (text) => {
        expect(splitArguments(`x '${text}' y`)).toEqual({ ok: true, value: ["x", text, "y"] });
        expect(parseEnvLines(`A='${text}' # more\nB=1`, () => undefined)).toEqual({
          unset: [],
          values: new Map([
            ["A", text],
            ["B", "1"],
          ]),
          faults: [],
        });
      },
    ),
    runs,
  );
});
