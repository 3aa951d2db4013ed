import { expect, test } from "bun:test";
import * as v from "valibot";
import { checked } from "../../cli/deployments/run/flags-to-spec.ts";
import type { WrittenFields } from "../tables/field.ts";
import { specSchema } from "../../server/requests/spec-body.ts";

const specOf = (fields: WrittenFields) => checked({ name: "db", image: "db", ...fields }, "default");

test.each<WrittenFields>([
  { ordinals: "stable", update: { partition: "2" } },
  { update: { maxUnavailable: "10%" } },
  { disruption: { minAvailable: "50%", evictUnready: "true", with: ["other"] } },
])("%j passes the API unchanged", (fields) => {
  const spec = specOf(fields);
  expect(v.parse(specSchema, spec)).toEqual(spec);
});

test.each<[WrittenFields, string]>([
  [{ disruption: { minAvailable: "1", maxUnavailable: "1" } }, "either"],
  [{ disruption: { minAvailable: "101%" } }, "up to 100%"],
  [{ disruption: { minAvailable: "1", with: ["db"] } }, "only other"],
  [{ ordinals: "ordered", job: {} }, "cannot be combined"],
  [{ update: { partition: "1" } }, "needs ordinals"],
  [{ update: { strategy: "recreate", order: "start-first" } }, "cannot be start-first"],
])("%j is refused", (fields, message) => {
  expect(() => specOf(fields)).toThrow(message);
});

test("evictUnready takes the spellings of every other boolean", () => {
  const budgetWith = (evictUnready: string) =>
    specOf({ disruption: { minAvailable: "1", evictUnready } }).disruption;
  expect(["True", "TRUE"].map(budgetWith)).toEqual([budgetWith("true"), budgetWith("true")]);
  expect(budgetWith("FALSE")).toEqual({ minAvailable: 1 });
});
