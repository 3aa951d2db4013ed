import { expect, test } from "bun:test";
import * as v from "valibot";
import { csiNotes } from "../../applying/deployments/notes/csi.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { shortManifest } from "../manifest-text.ts";
import { deploymentSchema } from "./deployment-schema.ts";
import { storedSpecSchema } from "../../server/requests/spec-body.ts";

const parse = (fields: object): DeploymentSpec =>
  v.parse(deploymentSchema("default"), { name: "db", image: "db", ...fields });
const mounting = (csi: object = {}, more: object = {}) => ({
  mounts: [{ volume: "data", target: "/data", csi: { driver: "disks", ...csi }, ...more }],
});
const driver = { csi: { name: "disks", fences: "true" }, privileged: "true", place: { everywhere: "true" } };

test("the csi fields survive the API and a written manifest", () => {
  for (const fields of [
    driver,
    mounting({ size: "1Gi", parameters: { size: "1", "a.io/b": "true" } }),
    mounting({ id: "007", access: "many", secret: "key", fsType: "xfs" }),
  ]) {
    const spec = parse(fields);
    expect([v.parse(storedSpecSchema, spec), parse(shortManifest(spec))]).toEqual([spec, spec]);
  }
});

test("only a volume with one writer makes its deployment exclusive", () => {
  expect([parse(mounting()).guarantee, parse(mounting({ access: "many" })).guarantee]).toEqual([
    "exclusive",
    undefined,
  ]);
});

test("an editor may choose only a volume's driver, size and access", () => {
  expect(specProblem(parse(mounting({ size: "1Gi", access: "many" })))).toBeUndefined();
  for (const fields of [
    driver,
    ...[{ id: "a" }, { parameters: { a: "b" } }, { secret: "a" }, { fsType: "xfs" }].map((csi) =>
      mounting(csi),
    ),
  ])
    expect(specProblem(parse(fields))?.code).toBe("forbidden");
});

test.each([
  ["several replicas", { ...mounting(), replicas: "2" }],
  ["guarantee: available", { ...mounting(), guarantee: "available" }],
  ["start-first", { ...mounting(), update: { order: "start-first" } }],
  ["cannot have cache", mounting({}, { shared: "true" })],
  ["remove size", mounting({ id: "a", size: "1Gi" })],
  ["set only one", mounting({ access: "many" }, { perReplica: "true" })],
  ["the same csi", { mounts: [...mounting().mounts, "data:/other"] }],
  ["privileged: true", { ...driver, privileged: "false" }],
  ["everywhere", { ...driver, place: {} }],
])("a conflict is refused with: %s", (message, fields) => {
  expect(() => parse(fields)).toThrow(message);
});

test("a plan notes a missing driver, missing fencing, another source and an ignored size", () => {
  const spec = parse(mounting());
  expect(csiNotes(spec, spec, [{ name: "disks", fences: true }])).toEqual([]);
  expect(csiNotes(spec, parse({ mounts: ["data:/data"] }), [])).toMatchObject([
    { cause: "no-driver" },
    { cause: "other-data" },
  ]);
  expect(csiNotes(parse(mounting({ size: "1Gi" })), spec, [{ name: "disks" }])).toMatchObject([
    { cause: "no-fencing" },
    { cause: "not-modified" },
  ]);
});
