/**
 * No key is dropped silently. testing/key-table.yaml has a row for each key. The list of keys comes from the
 * reader: the test records the known keys with which the reader checks each map, so a new key needs a row.
 */
import { expect, spyOn, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { parse } from "yaml";
import { notedKeys, refusedKeys } from "../validation/not-supported.ts";
import { readCompose } from "./compose.ts";
import * as checks from "./files/expect.ts";
import { ownKeys } from "./files/extension-keys.ts";
import { ignoredOptions } from "./services/logging.ts";
import { folder, inMemory } from "./testing/memory-host.ts";

const settingsSchema = v.optional(v.record(v.string(), v.unknown()), {});
const effects = ["spec", "build", "path", "blocked", "note", "error", "none"] as const;
const rowSchema = v.tuple([v.picklist(effects), v.unknown(), settingsSchema]);
const tableSchema = v.record(v.string(), v.objectWithRest({ with: settingsSchema }, rowSchema));

type Setting = readonly [path: readonly string[], value: unknown];

interface Row {
  readonly path: readonly string[];
  readonly effect: (typeof effects)[number];
  readonly value: unknown;
  readonly beside: readonly Setting[];
}

const pathOf = (text: string): readonly string[] =>
  text.replace(/^web\b/, "services.web").match(/[^.]+/g) ?? [];
const settingsOf = (values: object): readonly Setting[] =>
  Object.entries(values).map(([path, value]) => [pathOf(path), value]);
const rowsOf = (map: string, keys: Iterable<string>, effect: Row["effect"]): readonly Row[] =>
  [...keys].map((key) => ({ path: [...pathOf(map), key], effect, value: "1", beside: [] }));

const table = v.parse(
  tableSchema,
  parse(readFileSync(join(import.meta.dir, "testing/key-table.yaml"), "utf8")),
);
const rows: readonly Row[] = [
  ...Object.entries(table).flatMap(([map, { with: common, ...keys }]) =>
    Object.entries(keys).map(([key, [effect, value, more]]) => ({
      path: [...pathOf(map), key],
      effect,
      value,
      beside: [...settingsOf(common), ...settingsOf(more)],
    })),
  ),
  ...rowsOf("web", Object.keys(refusedKeys), "error"),
  ...rowsOf("web", Object.keys(notedKeys), "note"),
  ...rowsOf("web.logging.options", ignoredOptions, "note"),
];

const project = {
  services: { web: { image: "web" }, db: { image: "db", user: "db" } },
  volumes: { data: {} },
  networks: { back: {} },
  configs: { c: { content: "a" } },
  secrets: { s: { file: "a.env" } },
};
const files = new Map(
  Object.entries({
    "a.env": 'TAG="a"\n',
    "sub/.env": "TAG=b\n",
    "more.yaml": "services: {more: {image: 'more:${TAG:-c}'}}",
    "base.yaml": "services: {db: {image: db, init: true}}",
  }).map(([name, text]) => [join(folder, name), text]),
);

function withSetting(tree: unknown, [[key, ...rest], value]: Setting): unknown {
  if (key === undefined) return value;
  const copy: object = Array.isArray(tree) ? [...tree] : { ...Object(tree) };
  return Object.assign(copy, { [key]: withSetting(Reflect.get(copy, key), [rest, value]) });
}

function read(settings: readonly Setting[], env: Readonly<Record<string, string>> = {}) {
  const text = JSON.stringify(settings.reduce(withSetting, project));
  return readCompose(
    [{ name: "compose.yaml", text }],
    { build: true },
    inMemory(files, { WORD: "word", ...env }),
  );
}

function effectOf({ path, value, beside }: Row): Row["effect"] {
  const [before, after] = [read(beside), read([...beside, [path, value]])];
  if (!before.ok) throw new Error(JSON.stringify(before.error));
  if (!after.ok) return "error";
  const differs = (part: "builds" | "specs" | "missing" | "blocked" | "notes"): boolean =>
    !Bun.deepEquals(before.value[part], after.value[part]);
  if (differs("builds")) return "build";
  if (differs("specs")) return "spec";
  if (differs("missing")) return "path";
  if (differs("blocked")) return "blocked";
  const known = new Set(before.value.notes.map(({ message }) => message));
  return after.value.notes.some(({ message }) => !known.has(message)) ? "note" : "none";
}

test.each(rows.map((row) => [row.path.join("."), row.effect, row] as const))(
  "changing %s has the effect: %s",
  (_path, effect, row) => expect(effectOf(row)).toBe(effect),
);

test("the table has a row for each key that the reader accepts", () => {
  const spies = [spyOn(checks, "withKnownKeys"), spyOn(checks, "noteUnknownKeys")];
  try {
    for (const { path, value, beside } of rows) read([...beside, [path, value]]);
    const names: Readonly<Record<string, string>> = {
      services: "web",
      volumes: "data",
      networks: "back",
      configs: "c",
      secrets: "s",
    };
    const accepted = spies
      .flatMap((spy) => [...spy.mock.calls])
      .flatMap(([map, known]) => {
        if (map?.kind !== "map") return [];
        const path = map.at.path.map((key, depth, [section]) => (depth === 1 && names[`${section}`]) || key);
        return known.map((key) => [...path, key].join("."));
      });
    expect(accepted).toContain("services.web.healthcheck.start_period");
    const all = new Set([...accepted, ...[...ownKeys, "extends"].map((key) => `services.web.${key}`)]);
    expect([...all.difference(new Set(rows.map(({ path }) => path.join("."))))]).toEqual([]);
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
});

test.each(["S3cret Wort", "wort"])(
  "no message shows the value %s of a variable, whichever key uses it",
  (SECRET) => {
    const withVariable = (value: unknown): unknown => {
      if (Array.isArray(value)) return value.map(withVariable);
      if (typeof value !== "object" || value === null) return "${SECRET}";
      return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, withVariable(one)]));
    };
    const messages = rows.flatMap(({ path, value, beside }) => {
      const outcome = read([...beside, [path, withVariable(value)]], { SECRET });
      return (outcome.ok ? outcome.value.notes : outcome.error).map(
        ({ message }) => `${path.join(".")}: ${message}`,
      );
    });
    expect(messages.length).toBeGreaterThan(rows.length / 2);
    const shown = messages.filter((message) => /S3cret|wort/i.test(message));
    // The path of a missing file is not quoted, so a plain word in it is shown.
    expect(shown.filter((message) => !message.includes(": wort is not there"))).toEqual([]);
  },
);
