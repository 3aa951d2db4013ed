import { expect, test } from "bun:test";
import { parseManifests } from "../../applying/manifests.ts";

const parse = (fields: object) =>
  parseManifests([{ text: JSON.stringify({ name: "a", image: "a", ...fields }) }], "default");

test("configs are sorted, and base64 of text becomes text", () => {
  const ownConfigs = [
    { name: "a", content: "" },
    { name: "valueOf", content: "hi" },
  ];
  expect(
    parse({ configs: { valueOf: { content: "aGk=", binary: true }, a: { content: "" } } }),
  ).toMatchObject({ value: [{ spec: { template: { ownConfigs } } }] });
});

test.each([
  ["expected a map", { configs: { a: "hunter2" } }],
  ["content is missing", { configs: { a: { secret: true } } }],
  ["at most 63 letters", { configs: { "a/b": { content: "hunter2" } } }],
  ["not valid base64", { configs: { a: { content: "hunter2!", binary: true } } }],
  ["a byte order mark", { configs: { a: { content: "77u/YQ==", binary: true } }, env: { A: { from: "a" } } }],
  [
    "a variable cannot hold it",
    { configs: { a: { content: "/u0A", binary: true } }, env: { A: { from: "a" } } },
  ],
  [
    "the limit for a variable",
    { configs: { a: { content: "hunter2".repeat(20_000) } }, env: { A: { from: "a" } } },
  ],
  ["the limit is 1536 KiB", { configs: { a: { content: "AQEB".repeat(100_000), binary: true } } }],
  [
    "the same memory and size",
    {
      mounts: [
        { scratch: "a", target: "/a" },
        { scratch: "a", target: "/b", memory: true },
      ],
    },
  ],
  [
    "does not support mounts",
    { runtime: "process", image: "none", command: ["a"], mounts: [{ scratch: "a", target: "/a" }] },
  ],
  ["cannot be combined with expand", { runtime: "vm", warm: true, expand: true }],
])("the error %p quotes no content", (message, fields) => {
  const text = JSON.stringify(parse(fields));
  expect(text).toContain(message);
  expect(text).not.toContain("hunter2");
});
