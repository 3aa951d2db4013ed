/** Tests the JSON Schema with a real validator. spec.property.test.ts adds generated specs. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseManifests } from "../applying/manifests.ts";
import { runAgainst } from "../cli/testing/cli-harness.ts";
import { manifestJsonSchema } from "./json-schema.ts";
import { everyField, manualOfSpec, manualOfVolume } from "./manual.ts";
import { manifestWith } from "./testing/example-manifests.ts";
import { schemaErrors } from "./testing/json-schema-harness.ts";

const root = join(import.meta.dir, "../..");
const isAccepted = (text: string): boolean => parseManifests([{ text }], "default").ok;
const filesOf = (pattern: string): readonly string[] =>
  [...new Bun.Glob(pattern).scanSync(root)].map((path) => readFileSync(join(root, path), "utf8"));
const wronglyRejected = (texts: readonly string[]): readonly string[] =>
  texts.filter((text) => schemaErrors(text).length > 0 && isAccepted(text));

test("the schema accepts every manifest in the examples and the manual", () => {
  const blocks = [...filesOf("{docs,examples}/**/*.md"), ...filesOf("README.md")].flatMap((page) =>
    [...page.matchAll(/^```(?:yaml|json)\n(.*?)^```/gms)].map(([, text = ""]) => text),
  );
  const manifests = [...filesOf("examples/**/*.{yaml,yml,json}"), ...blocks].filter(isAccepted);
  expect(manifests.length).toBeGreaterThan(50);
  expect(manifests.flatMap(schemaErrors)).toEqual([]);
});

const values = [
  ...[
    "",
    "~",
    '""',
    "0",
    "1",
    "2",
    "-1",
    "0644",
    "1.5",
    ".5",
    "1e3",
    '"80"',
    "50%",
    "1s",
    "64Mi",
    "text",
    "/a",
  ],
  ...["true", "False", '"TRUE"', "yes", "off", "none", "auto", "never", "unlimited", "rslave", "2026-01-01"],
  ...[
    "[]",
    "[a]",
    "[1]",
    "[true]",
    "[a=1]",
    "[~]",
    "{}",
    "{a: b}",
    "{a: 1}",
    "{a: }",
    "{a: {b: c}}",
    "{a: []}",
  ],
];

test.each(manualOfSpec().map((field) => [field.name, everyField([field])] as const))(
  "the schema accepts each value that Muster accepts in the fields of %s",
  (_name, fields) => {
    for (const field of fields) {
      const words = `${field.type} ${field.default}`.match(/[\w-]+/g) ?? [];
      const quoted = [...field.meaning.matchAll(/`([\w-]+)`/g)].map(([, word = ""]) => word);
      const marked = manifestWith({ ...field, example: "VALUE" });
      const texts = [field.example, ...values, ...words, ...quoted].map((one) =>
        marked.replace("VALUE", () => one),
      );
      expect(wronglyRejected(texts)).toEqual([]);
    }
  },
);

test("the schema accepts each value that Muster accepts in a volume document", () => {
  const texts = manualOfVolume().fields.flatMap(({ name, example }) =>
    [example, ...values].map((value) =>
      Object.entries({ volume: "files", copies: "2", [name]: value })
        .map((pair) => pair.join(": "))
        .join("\n"),
    ),
  );
  expect(texts.filter(isAccepted).length).toBeGreaterThan(manualOfVolume().fields.length);
  expect(wronglyRejected(texts)).toEqual([]);
});

test("the schema accepts several documents, also empty ones", () => {
  const text = "---\nvolume: files\ncopies: 2\n---\n# Nothing yet.\n---\nname: 1\nimage: web\n---\n";
  expect([isAccepted(text), schemaErrors(text)]).toEqual([true, []]);
});

test.each([
  ["name: web\nimage: web\nreplcas: 2", '"additionalProperty":"replcas"'],
  ["name: web\nimage: web\nreplicas: two", "/replicas must match"],
  ["name: web\nimage: web\nreplicas: [2]", "/replicas must be"],
  ["name: web\nimage: web\nprivileged: yes", "/privileged must match"],
  ["name: web\nimage: web\nrestart: unless-stopped", "/restart must be equal"],
  ["name: web\nimage: web\ncommand: sleep 1", "/command must be array"],
  ["name: web\nimage: web\nenv: {A: {form: a}}", '"additionalProperty":"form"'],
  ["name: web\nimage: web\nafter: {db: healthy}", "/after/db must be equal"],
  ["name: web\nimage: web\nports: [{containerPort: 80}]", '"additionalProperty":"containerPort"'],
  ["name: web\nimage: web\nhosts: [{host: a.org, protocol: grpc}]", "/hosts/0/protocol must be equal"],
  ["name: web\nimage: web\nprobes: {liveness: {htpp: 80}}", '"additionalProperty":"htpp"'],
  [
    "name: web\nimage: web\ninitContainers: [{name: a, image: a, ports: [80]}]",
    '"additionalProperty":"ports"',
  ],
  ["name: web\nimage: web\nvolume: files", '"additionalProperty":"volume"'],
  ["name: web\ncontainers: [{image: web}]\nuser: root", "/user boolean schema is false"],
  ["name: web", '"missingProperty":"image"'],
  ["image: web", '"missingProperty":"name"'],
  ["volume: files\ncopies: 2\nstorgae: 1Gi", '"additionalProperty":"storgae"'],
  ["volume: files\ncopies: 2\nfailover: quick", "/failover must be equal"],
  ["- name: web\n  image: web", "must be object"],
])("the schema rejects %j, as Muster does", (text, error) => {
  expect(isAccepted(text)).toBe(false);
  expect(schemaErrors(text).join("\n")).toContain(error);
});

test("explain --schema prints the schema with descriptions and defaults, and needs no agent", async () => {
  const schema: unknown = JSON.parse((await runAgainst("/nonexistent", ["explain", "--schema"])).out);
  expect(schema).toEqual(manifestJsonSchema());
  expect(schema).toMatchObject({
    definitions: {
      privileged: { default: false, description: expect.stringContaining("Type: true or false") },
    },
  });
});
