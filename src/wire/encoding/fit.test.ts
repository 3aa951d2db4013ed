import { expect, test } from "bun:test";
import * as v from "valibot";
import { cohortCommandSchema, cohortStateSchema } from "../cohort/log-entries.ts";
import { promiseTableRecordSchema } from "../cohort/promise-table.ts";
import { memberMetaSchema } from "../membership/messages.ts";
import { methods } from "../rpc/methods.ts";
import { byKind } from "../schemas/by-kind.ts";
import { causeSchema, countSchema, measureSchema, messageSchema, textSchema } from "../schemas/scalars.ts";
import { fitted } from "./fit.ts";

test.each([
  [NaN, 0],
  [-1, 0],
  [1.9, 1],
  [2 ** 63, Number.MAX_SAFE_INTEGER],
  [Infinity, Number.MAX_SAFE_INTEGER],
])("the measure %d is sent as %d", (value, sent) => {
  expect(v.parse(measureSchema, fitted(measureSchema, value))).toBe(sent);
});

test("a long message is shortened without splitting a character", () => {
  const sent = v.parse(messageSchema, fitted(messageSchema, "\u{1f600}".repeat(3_000)));
  expect([sent.length, sent.isWellFormed(), sent.slice(-3)]).toEqual([4_096, true, "..."]);
});

test("only marked fields change, at any depth, and the argument stays as it is", () => {
  const schema = byKind([
    v.object({ kind: v.literal("exact"), bytes: countSchema, name: textSchema }),
    v.object({
      kind: v.picklist(["measured"]),
      bytes: v.exactOptional(measureSchema),
      rows: v.pipe(v.array(v.tuple([countSchema, measureSchema])), v.maxLength(9)),
      causes: v.record(v.string(), causeSchema),
    }),
  ]);
  const long = "x".repeat(5_000);
  const exact = { kind: "exact", bytes: -1, name: long };
  expect(fitted(schema, exact)).toBe(exact);
  const measured = { kind: "measured", rows: [[-1, -1]], causes: { a: long } };
  expect(fitted(schema, measured)).toStrictEqual({
    kind: "measured",
    rows: [[-1, 0]],
    causes: { a: `${"x".repeat(4_093)}...` },
  });
  expect(measured.rows).toEqual([[-1, -1]]);
});

/** Yields the path and the schema of each field of each object in `schema`. */
function* fieldsOf(schema: unknown, path: string): Generator<readonly [string, v.GenericSchema]> {
  if (typeof schema !== "object" || schema === null) return;
  const parts = schema as {
    entries?: v.ObjectEntries;
    wrapped?: unknown;
    item?: unknown;
    options?: unknown[];
  };
  for (const [name, field] of Object.entries(parts.entries ?? {})) {
    yield [`${path}.${name}`, field];
    yield* fieldsOf(field, `${path}.${name}`);
  }
  for (const part of [parts.wrapped, parts.item, ...(parts.options ?? [])]) yield* fieldsOf(part, path);
}

test("every field that is named like an error text accepts a long one after fitting", () => {
  const schemas = [
    ...Object.values(methods).flatMap(({ name, request, response }) => [
      [`${name} request`, request] as const,
      [`${name} response`, response] as const,
    ]),
    ...Object.entries({ cohortCommandSchema, cohortStateSchema, promiseTableRecordSchema, memberMetaSchema }),
  ];
  const named = /(message|error|detail|reason|cause|problem|refusal|failure|advice|damage)$/i;
  const texts = schemas
    .flatMap(([name, schema]) => [...fieldsOf(schema, name)])
    .filter(([path, field]) => named.test(path) && v.is(field, "Any text."));
  expect(texts.length).toBeGreaterThan(100);
  const unfitted = texts.filter(([, field]) => !v.is(field, fitted(field, "Any text.".repeat(1_000))));
  expect(unfitted.map(([path]) => path)).toEqual([]);
});
