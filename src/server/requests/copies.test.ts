/** Tests that manifests and request bodies agree on `copies`, `storage`, `syncEvery` and `verifyEvery`. */
import { expect, test } from "bun:test";
import * as v from "valibot";
import { manifestText, shortManifest } from "../../manifest/manifest-text.ts";
import { deploymentSchema } from "../../manifest/schemas/deployment-schema.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { specSchema } from "./spec-body.ts";

const parse = (fields: object): DeploymentSpec =>
  v.parse(deploymentSchema("default"), { name: "db", image: "db", mounts: ["data:/data"], ...fields });
const mount = (flag: string) => ({ mounts: [{ volume: "data", target: "/data", [flag]: "true" }] });

test("default and implied values give the same spec", () => {
  expect(parse({ copies: "1" })).toStrictEqual(parse({}));
  expect(parse({ copies: "2", guarantee: "exclusive", storage: "10Gi" })).toStrictEqual(
    parse({ copies: "2" }),
  );
});

test("a spec with copies survives the API and an export, with its size rounded up", () => {
  const spec = parse({ copies: "2", storage: "1G", replicas: "3", ...mount("perReplica") });
  const { guarantee, ...body } = spec;
  expect(guarantee).toBe("exclusive");
  expect(v.parse(specSchema, body)).toEqual(spec);
  expect(parse(shortManifest(spec))).toEqual(spec);
  expect(manifestText(shortManifest(spec))).toEndWith("storage: 954Mi\ncopies: 2\n");
});

test.each<[string, object]>([
  ["guarantee: available", { guarantee: "available" }],
  ["job", { job: {} }],
  ["a one-off run", { oneOff: {}, restart: "never" }],
  ["place.everywhere", { place: { everywhere: "true" } }],
  ["scale to zero", { scale: { min: "0" } }],
  ["the shared volume data", mount("shared")],
  ["several replicas", { replicas: "2" }],
  ["perReplica", { scale: { min: "1", max: "2", cpu: "50%" }, resources: { cpu: "1" } }],
  ["shim runtime does not support", { runtime: "io.containerd.kata.v2" }],
])("a manifest and the API refuse copies, and name the conflict: %s", (reason, fields) => {
  expect(() => parse({ ...fields, copies: "2" })).toThrow(reason);
  const plain = parse(fields);
  const body = {
    ...plain,
    ...("guarantee" in fields ? fields : {}),
    template: { ...plain.template, copies: 2 },
  };
  expect(() => v.parse(specSchema, body)).toThrow(reason);
});

test("the API refuses copies without a volume, which a manifest may still get from its image", () => {
  expect(() => v.parse(specSchema, parse({ ...mount("cache"), copies: "2" }))).toThrow(
    "requires a volume with data",
  );
});

test("values outside the limits are refused", () => {
  expect(() => parse({ copies: "3" })).toThrow("at most two copies");
  for (const storage of ["0", "63Mi"])
    expect(() => parse({ copies: "2", storage })).toThrow("less than 64Mi");
  expect(() => parse({ copies: "2", storage: "5Ti" })).toThrow("more than 4Ti");
  expect(v.is(specSchema, { ...parse({ copies: "2" }), storageBytes: 1 })).toBe(false);
});

test("storage is refused without copies", () => {
  expect(() => parse({ storage: "10Gi" })).toThrow("requires copies: 2");
  expect(() => v.parse(specSchema, { ...parse({}), storageBytes: 2 ** 30 })).toThrow("requires copies: 2");
});

test.each([
  ["1s", 1_000],
  ["1.5s", 1_500],
  ["off", 0],
  ["false", 0],
])("syncEvery: %s survives the API and an export", (syncEvery, syncEveryMs) => {
  const spec = parse({ copies: "2", syncEvery });
  expect(spec).toEqual({ ...parse({ copies: "2" }), syncEveryMs });
  expect(v.parse(specSchema, spec)).toEqual(spec);
  expect(parse(shortManifest(spec))).toEqual(spec);
});

test("writeThrough survives the API and an export", () => {
  const spec = parse({ copies: "2", writeThrough: "true" });
  expect(spec.template.writeThrough).toBe(true);
  expect(v.parse(specSchema, spec)).toEqual(spec);
  expect(parse(shortManifest(spec))).toEqual(spec);
  expect(parse({ copies: "2", writeThrough: "false" })).toStrictEqual(parse({ copies: "2" }));
});

test("writeThrough is refused without copies", () => {
  expect(() => parse({ writeThrough: "true" })).toThrow("requires copies: 2");
  const template = { ...parse({}).template, writeThrough: true };
  expect(() => v.parse(specSchema, { ...parse({}), template })).toThrow("requires copies: 2");
});

test("syncEvery is refused outside its limits, and without copies", () => {
  for (const syncEvery of ["0", "99ms", "31s", "on"])
    expect(() => parse({ copies: "2", syncEvery })).toThrow("from 100ms to 30s, or off");
  for (const syncEveryMs of [-1, 99, 30_001])
    expect(v.is(specSchema, { ...parse({ copies: "2" }), syncEveryMs })).toBe(false);
  expect(() => parse({ syncEvery: "1s" })).toThrow("requires copies: 2");
  expect(() => v.parse(specSchema, { ...parse({}), syncEveryMs: 0 })).toThrow("requires copies: 2");
});

test.each([
  ["1m", 60_000],
  ["36h", 129_600_000],
  ["30d1ms", 2_592_000_001],
  ["off", 0],
])("verifyEvery: %s survives the API and an export", (verifyEvery, verifyEveryMs) => {
  const spec = parse({ copies: "2", verifyEvery });
  expect(spec).toEqual({ ...parse({ copies: "2" }), verifyEveryMs });
  expect([v.parse(specSchema, spec), parse(shortManifest(spec))]).toEqual([spec, spec]);
});

test("verifyEvery is refused outside its limits, and without copies", () => {
  for (const verifyEvery of ["0", "59s", "366d", "on"])
    expect(() => parse({ copies: "2", verifyEvery })).toThrow("from 1m to 365d, or off");
  expect(v.is(specSchema, { ...parse({ copies: "2" }), verifyEveryMs: 59_999 })).toBe(false);
  expect(() => parse({ verifyEvery: "1d" })).toThrow("requires copies: 2");
  expect(() => v.parse(specSchema, { ...parse({}), verifyEveryMs: 0 })).toThrow("requires copies: 2");
});

test("failover: fast survives the API and an export", () => {
  const spec = parse({ copies: "2", failover: "fast" });
  expect(spec).toStrictEqual({ ...parse({ copies: "2", failover: "lease" }), failover: "fast" });
  expect(v.parse(specSchema, spec)).toEqual(spec);
  expect(parse(shortManifest(spec))).toEqual(spec);
});

const withSecondMount = (fields: object) => ({
  copies: "2",
  mounts: ["data:/data", { volume: "media", target: "/media", ...fields }],
});
const nfs = { remote: { type: "nfs", device: "nas:/media" } };

test.each<[string, object]>([
  ["requires copies: 2", {}],
  ["cannot be fast with the volume media", withSecondMount(nfs)],
  ["cannot be fast with the volume media", withSecondMount({ csi: { driver: "disks", size: "1Gi" } })],
])("failover: fast is refused: %s", (message, fields) => {
  expect(() => parse({ ...fields, failover: "fast" })).toThrow(message);
  expect(() => v.parse(specSchema, { ...parse(fields), failover: "fast" })).toThrow(message);
});

test("failover: fast allows a read-only network volume, but no explicit guarantee", () => {
  expect(parse({ ...withSecondMount({ ...nfs, readOnly: "true" }), failover: "fast" }).failover).toBe("fast");
  expect(() => parse({ copies: "2", failover: "fast", guarantee: "exclusive" })).toThrow("cannot be fast");
  expect(() => parse({ copies: "2", failover: "true" })).toThrow("is not fast or lease");
});
