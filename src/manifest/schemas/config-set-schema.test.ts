import { expect, test } from "bun:test";
import { withheldSpec } from "../../model/permissions/redaction.ts";
import { specOf } from "../manifest.ts";
import { writtenSpec } from "../tables/spec-fields.ts";

const parse = (value: unknown) => specOf({ value, place: () => ({}) }, "shop");
const withEntries = (entries: string, config = "content: x") =>
  parse(
    Bun.YAML.parse(
      `{name: web, image: web, configs: {a: {${config}}}, configSets: {s: [${entries}]}, mounts: [{target: /s, configSet: s, group: "7"}]}`,
    ),
  );

test("a set survives being written as a manifest, and a viewer does not see its texts", () => {
  const spec = withEntries('{name: a/b, from: a, mode: "0400"}, {name: c, text: hunter2}');
  if (!spec.ok) throw new Error(JSON.stringify(spec.error));
  expect(parse(JSON.parse(JSON.stringify(writtenSpec(spec.value))))).toEqual(spec);
  expect(JSON.stringify(withheldSpec(spec.value))).not.toContain("hunter2");
});

test.each([
  "{name: a}",
  "{name: a, from: absent}",
  "{name: ..data, text: x}",
  "{name: /a, text: x}",
  '{name: a, text: x, mode: "4755"}',
  "{name: a, text: x}, {name: a/b, text: x}",
])("the entries %s are refused", (entries) => {
  expect(withEntries(entries).ok).toBe(false);
});

test("a registry login must be secret", () => {
  expect(withEntries("", 'content: "a:b", registry: ghcr.io').ok).toBe(false);
  expect(withEntries("", 'content: "a:b", registry: ghcr.io, secret: "true"').ok).toBe(true);
});
