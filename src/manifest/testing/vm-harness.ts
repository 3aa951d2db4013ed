/** Random specs with `vm` or `warm`. They are small, because both fields conflict with many others. */
import * as fc from "fast-check";
import { vmMachines, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { canonicalSpec, canonicalTemplate } from "../tables/spec-fields.ts";

const unikernel = fc.record(
  { boot: fc.constantFrom("/kernel", "/boot/my app"), machine: fc.constantFrom(...vmMachines) },
  { requiredKeys: ["boot"] },
);
const plain = singleContainer(
  { image: "app", ports: [{ container: 80, protocol: "tcp" }] },
  { runtime: "vm" },
);

export const vmSpec: fc.Arbitrary<DeploymentSpec> = fc
  .oneof(fc.record({ vm: unikernel }), fc.constant({ warm: true } as const))
  .map((fields) => canonicalTemplate({ ...plain, ...fields }))
  .map((template) => canonicalSpec({ namespace: "default", name: "app", replicas: 1, template }));
