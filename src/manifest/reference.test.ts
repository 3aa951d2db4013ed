/** Tests `muster explain` and the manifest reference, and applies each of their examples. */
import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { parseManifests } from "../applying/manifests.ts";
import { everyField, explain, manualOfSpec, type FieldManual } from "./manual.ts";
import { notSupported } from "./validation/not-supported.ts";
import { otherNames } from "./validation/foreign-names.ts";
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

/** Sibling fields that an example needs in order to be valid. */
const companions: readonly { readonly below: RegExp; readonly text: Readonly<Record<string, string>> }[] = [
  {
    below: /\.probes\.\w+\.(initialDelay|stopTimeout|period|timeout|successThreshold|failureThreshold)$/,
    text: { tcp: "80", period: "10s" },
  },
  { below: /\.ports\.(local|address|direct)$/, text: { published: "8080" } },
  { below: /\.files\.(path|mode|owner)$/, text: { content: "x" } },
  { below: /\.mounts\.(target|readOnly|cache|perReplica|shared|subpath|bare)$/, text: { volume: "data" } },
  { below: /\.mounts\.(memory|size)$/, text: { scratch: "work" } },
  { below: /\.files\.binary$/, text: { content: "/u0A" } },
  { below: /\.startsBefore$/, text: { name: "proxy", sidecar: "true" } },
  { below: /\.sidecar$/, text: { name: "proxy" } },
  { below: /\.files\.reload$/, text: { from: "web.conf" } },
  { below: /\.mounts\.(propagation|create|group)$/, text: { bind: "/srv" } },
  { below: /\.mounts\.groupChange$/, text: { volume: "data", group: "1" } },
  { below: /^hosts\.(?!redirectTo)/, text: { port: "80" } },
  { below: /\.mounts\.exec$/, text: { tmpfs: "64Mi" } },
  { below: /^hosts\.listen$/, text: { protocol: "tls" } },
  { below: /^job\.concurrentRuns$/, text: { schedule: "0 2 * * *" } },
  { below: /^disruption\.(evictUnready|with)$/, text: { maxUnavailable: "1" } },
  { below: /^scale\./, text: { min: "0", max: "10", cpu: "60%" } },
  { below: /^oneOff\.replica$/, text: { from: "wiki" } },
];

/** Returns a minimal manifest that contains the field's example. */
function manifestWith(field: FieldManual): string {
  const keys = field.path.split(".");
  let text = field.example;
  for (let depth = keys.length - 1; depth >= 0; depth -= 1) {
    const parentPath = keys.slice(0, depth).join(".");
    const parent = everyField(manualOfSpec()).find(({ path }) => path === parentPath);
    const members = new Map<string, string>();
    for (const one of parent?.fields ?? manualOfSpec())
      if (one.isRequired) members.set(one.name, one.example);
    for (const { below, text: beside } of companions)
      if (depth === keys.length - 1 && below.test(field.path))
        for (const [name, value] of Object.entries(beside)) members.set(name, value);
    if (depth === 0 && /\.(envFrom|configSet)$/.test(field.path)) members.set("configSets", "{settings: []}");
    if (depth === 0 && field.path === "update.partition") members.set("ordinals", "ordered");
    if (keys[depth] === "remote") members.set("volume", "data");
    if (/mounts\.(from|snapshot)$/.test(field.path) && depth === 0) members.set("job", "{}");
    if (field.path.endsWith("mounts.from") && keys[depth] === "from") members.set("volume", "data");
    if (depth > 0 && keys[depth] === "csi") members.set("volume", "data");
    if (depth === 0 && keys[0] === "scale")
      members.set("containers", "[{image: nginx, resources: {cpu: 1}}]");
    if (depth === 0 && keys[0] === "csi")
      members
        .set("place", "{everywhere: true}")
        .set("containers", "[{name: node, image: d, privileged: true}, {name: controller, image: d}]");
    if (depth === 0 && keys[0] === "floatingIp") members.set("network", "host");
    if (depth === 0 && keys[0] === "oneOff")
      members.set("restart", "never").set("containers", "[{name: web, image: nginx}]");
    if (depth === 0 && ["vm", "warm"].includes(keys[0] ?? ""))
      members.set("runtime", "vm").set("containers", "[{name: web, image: nginx, ports: [80]}]");
    if (
      depth === 0 &&
      ["copies", "storage", "failover", "syncEvery", "verifyEvery", "writeThrough"].includes(keys[0] ?? "")
    )
      members.set("copies", "2").set("containers", '[{image: postgres, mounts: ["data:/data"]}]');
    members.set(keys[depth] ?? "", text);
    const map = `{${[...members].map(([name, value]) => `${name}: ${value}`).join(", ")}}`;
    const first = ["sidecar", "startsBefore"].includes(field.name) ? "{name: main, image: nginx}, " : "";
    text = parent?.isList === true ? `[${first}${map}]` : map;
  }
  return text;
}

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
