import { expect, test } from "bun:test";
import * as v from "valibot";
import { checked } from "../../cli/deployments/run/flags-to-spec.ts";
import { otherFieldChanges } from "../../model/deployment/spec-changes.ts";
import { protocolOfDeclared } from "../../model/fleet/protocol.ts";
import { specSchema } from "../../server/requests/spec-body.ts";

const plain = checked({ name: "web", image: "web" }, "default");
const specOf = (watchTraffic: string) =>
  checked({ name: "web", image: "web", update: { watchTraffic } }, "default");

test("watchTraffic: true equals the default, in a manifest and in the API", () => {
  expect(specOf("true")).toEqual(plain);
  expect(v.parse(specSchema, { ...plain, update: { watchTraffic: true } })).toEqual(plain);
});

test("watchTraffic: false passes the API, counts as a change, and needs protocol 7", () => {
  const spec = specOf("false");
  expect(v.parse(specSchema, spec).update).toEqual({ watchTraffic: false });
  expect(otherFieldChanges(plain, spec)).toEqual(["update watchTraffic false"]);
  expect([plain, spec].map(protocolOfDeclared)).toEqual([6, 7]);
});
