import { expect, test } from "bun:test";
import * as v from "valibot";
import { demandOf } from "../../model/quota/quota.ts";
import { shortManifest } from "../manifest-text.ts";
import { specOf } from "../manifest.ts";
import { specSchema } from "../../server/requests/spec-body.ts";

const scale = { min: "2", max: "10", cpu: "60%" };
const read = (fields: object) =>
  specOf(
    { value: { name: "web", image: "web", resources: { cpu: "1" }, scale, ...fields }, place: () => ({}) },
    "default",
  );

test.each([
  [{}, 2, 10],
  [{ replicas: "0" }, 0, 0],
])("%j round-trips through its manifest, and a quota counts the maximum", (fields, replicas, counted) => {
  const spec = read(fields);
  if (!spec.ok) throw new Error(JSON.stringify(spec.error));
  expect(spec.value).toMatchObject({ replicas, scale: { min: 2, max: 10, cpuPercent: 60 } });
  expect(read(shortManifest({ ...spec.value, replicas: 3 * replicas }))).toEqual(spec);
  expect(demandOf(spec.value).replicas).toBe(counted);
});

test.each([
  [{ replicas: "1" }, "cannot be combined with scale"],
  [{ scale: { ...scale, max: "0" } }, "is less than 1"],
  [{ scale: { ...scale, min: "11" } }, "above its max"],
  [{ scale: { ...scale, cpu: "0.6" } }, "such as 60%"],
  [{ resources: { cpuReservation: "0" } }, "none is reserved"],
  [{ place: { everywhere: "true" } }, "place.everywhere"],
  [{ job: {} }, "cannot be combined with job"],
  [{ job: { tries: "1" } }, "cannot be combined with job"],
  [{ restart: "never" }, "restart: never"],
])("%j is refused", (fields, words) => {
  expect(JSON.stringify(read(fields))).toContain(words);
});

test("scale combined with job gives one error, in a manifest and in a request", () => {
  expect(JSON.stringify(read({ job: {} })).match(/cannot be combined with job/g)).toHaveLength(1);
  const job = read({ job: {}, scale: undefined });
  if (!job.ok) throw new Error(JSON.stringify(job.error));
  const { issues } = v.safeParse(specSchema, { ...job.value, scale: { min: 1, max: 2, cpuPercent: 60 } });
  expect(issues?.map(({ message }) => message)).toEqual([
    expect.stringContaining("cannot be combined with job"),
  ]);
});
