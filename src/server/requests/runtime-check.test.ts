import { expect, test } from "bun:test";
import * as v from "valibot";
import { singleContainer } from "../../model/deployment/template.ts";
import { specSchema, storedSpecSchema } from "./spec-body.ts";

const specOf = (runtime: string, fields: object = { privileged: true }) => ({
  namespace: "default",
  name: "web",
  replicas: 1,
  template: singleContainer({ image: "web", ...fields }, { runtime }),
});

test("the API refuses a field that the runtime cannot honour, but a backup may contain it", () => {
  const { issues = [] } = v.safeParse(specSchema, specOf("runsc"));
  expect(issues.map((issue) => v.getDotPath(issue))).toEqual(["template.containers.0.privileged"]);
  expect(v.is(storedSpecSchema, specOf("runsc"))).toBe(true);
});

test("a containerd shim is a valid runtime name", () => {
  expect(v.is(specSchema, specOf("io.containerd.runc.v2", {}))).toBe(true);
  expect(v.is(specSchema, specOf("io.containerd.../x.v2", {}))).toBe(false);
});
