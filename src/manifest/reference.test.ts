/** Tests `muster explain` and the manifest reference, and applies each of their examples. */
import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { parseManifests } from "../applying/manifests.ts";
import { everyField, explain, manualOfSpec } from "./manual.ts";
import { notSupported } from "./validation/not-supported.ts";
import { otherNames } from "./validation/foreign-names.ts";
import { manifestWith } from "./testing/example-manifests.ts";
import { withReference } from "./reference.ts";

const pagePath = join(import.meta.dir, "../../docs/reference/manifest.md");

test("the reference page matches the schema (regenerate with bun scripts/spec-page.ts)", async () => {
  const page = await Bun.file(pagePath).text();
  expect(withReference(page)).toBe(page);
});

test("every manifest on the reference page is valid", async () => {
  const page = await Bun.file(pagePath).text();
  const manifests = [...page.matchAll(/^```yaml\n(.*?)^```/gms)].map((match) => match[1] ?? "");
  expect(manifests.length).toBeGreaterThanOrEqual(3);
  for (const text of manifests) expect(parseManifests([{ text }], "default")).toMatchObject({ ok: true });
});

describe("every field", () => {
  for (const field of everyField(manualOfSpec()))
    test(`${field.path} has a valid example`, () => {
      // All probes share one schema, but a readiness probe stops no container.
      const text = manifestWith({ ...field, path: field.path.replace("readiness.stop", "liveness.stop") });
      expect([text, parseManifests([{ text }], "default")]).toMatchObject([text, { ok: true }]);
      expect(field.meaning).toEndWith(".");
    });

  test("is found by its path, with or without the spec prefix and list indexes", () => {
    for (const field of everyField(manualOfSpec()))
      for (const path of [field.path, `spec.${field.path}`, field.path.replace("ainers.", "ainers[3].")])
        expect(explain(path)).toMatchObject({ ok: true, value: { field: { path: field.path } } });
    expect(explain("resources.cpu")).toMatchObject({
      ok: true,
      value: { field: { path: "containers.resources.cpu" } },
    });
  });
});

test("an unknown path gets a suggestion", () => {
  const messages = [
    "spec.containers.resource",
    "cpu",
    "spec.contaners",
    "ports.publish",
    "image.tag",
    "qqqqqq",
    "spec.containers.livenessProbe",
  ].map((path) => {
    const found = explain(path);
    return found.ok ? "found" : found.error.message;
  });
  expect(messages).toEqual([
    'spec.containers has no field "resource"; did you mean spec.containers.resources?',
    'spec has no field "cpu"; did you mean spec.containers.resources.cpu?',
    'spec has no field "contaners"; did you mean spec.containers?',
    'spec.containers.ports has no field "publish"; did you mean spec.containers.ports.published?',
    'spec.containers.image has no field "tag"',
    'spec has no field "qqqqqq"',
    'spec.containers has no field "livenessProbe"; did you mean spec.containers.probes.liveness?',
  ]);
});

test("foreign field names map to existing fields and are not fields themselves", () => {
  const fields = everyField(manualOfSpec());
  const paths = fields.map(({ path }) => `.${path}`);
  const wrong = [...otherNames].filter(
    ([theirs, ours]) =>
      !paths.some((path) => path.endsWith(`.${ours}`)) || fields.some(({ name }) => name === theirs),
  );
  expect(wrong).toEqual([]);
});

test("no existing field is listed as unsupported", () => {
  const fields = everyField(manualOfSpec());
  const known = [...notSupported.keys()].filter(
    (theirs) => otherNames.has(theirs) || fields.some(({ name }) => name === theirs),
  );
  expect(known).toEqual([]);
});

test("the error for a foreign field name suggests the Muster field", () => {
  const saidOf = (key: string): string => {
    const parsed = parseManifests([{ text: `{"name": "a", "image": "x", "${key}": "y"}` }], "default");
    return JSON.stringify(parsed);
  };
  expect(saidOf("restart_policy")).toContain("did you mean restart?");
  expect(saidOf("network_mode")).toContain("did you mean network?");
  expect(saidOf("secrets")).toContain("secret: true");
});
