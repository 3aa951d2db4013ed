import { expect, test } from "bun:test";
import { resourceOf } from "../../../kubernetes/resources.ts";
import { defined } from "../../../model/assert.ts";
import { filterOf } from "./selectors.ts";

const resource = defined(resourceOf("Pod"), "the kind");
const metadata = { namespace: "shop", name: "web-0", labels: { app: "web", "a.org/tier": "" } };
const pod = { apiVersion: "v1", kind: "Pod", metadata, status: { phase: "Running" } };
const selects = (query: Record<string, string>) => filterOf({ resource }, new URLSearchParams(query))(pod);

test.each([
  ["", true],
  ["app = web, a.org/tier==", true],
  ["app in (db, web),other notin (a,b)", true],
  ["app,!other,other!=a", true],
  ["app!=web", false],
  ["app notin (web)", false],
  ["constructor", false],
])("the label selector %j gives %p", (labelSelector, expected) => {
  expect(selects({ labelSelector })).toBe(expected);
});

test("a field selector treats an absent field as its zero value", () => {
  expect(selects({ fieldSelector: "status.phase!=Failed,spec.nodeName=,spec.hostNetwork=false" })).toBe(true);
  expect(selects({ fieldSelector: "metadata.name=web-0\\,x" })).toBe(false);
});

test("an invalid selector is refused, and never selects everything", () => {
  for (const labelSelector of [",", "!app=web", "app in web", "app in (web", "=web", "a".repeat(5_000)])
    expect(() => selects({ labelSelector })).toThrow(/selector/i);
  expect(() => selects({ fieldSelector: "spec.image=web" })).toThrow("compare one of metadata.name");
});
