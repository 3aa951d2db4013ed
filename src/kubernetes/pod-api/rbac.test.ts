import { expect, test } from "bun:test";
import { allows, allowsAnything, bindsAccount } from "./rbac.ts";

test.each([
  [{ kind: "ServiceAccount", name: "web" }, true],
  [{ kind: "ServiceAccount", name: "web", namespace: "blog" }, false],
  [{ kind: "User", name: "web" }, false],
  [{ kind: "User", name: "system:serviceaccount:shop:web" }, true],
  [{ kind: "Group", name: "system:serviceaccounts:shop" }, true],
  [{ kind: "Group", name: "system:serviceaccounts:blog" }, false],
])("the subject %j matches the account shop/web: %p", (subject, matches) => {
  const binding = { metadata: { namespace: "shop" }, subjects: [subject] };
  expect(bindsAccount(binding, { namespace: "shop", name: "web" })).toBe(matches);
});

test.each([
  ["jobs", "jobs/status", false],
  ["jobs/status", "jobs", false],
  ["*/status", "jobs", false],
  ["*/status", "jobs/status", true],
])("a rule for %s covers %s: %p", (granted, resource, covers) => {
  const rule = { apiGroups: ["batch"], resources: [granted], verbs: ["get"] };
  expect(allows([rule], { verb: "get", group: "batch", resource })).toBe(covers);
});

test("a rule for another group or for an unserved kind gives a pod nothing", () => {
  expect(allowsAnything({ apiGroups: [""], resources: ["jobs", "secrets"], verbs: ["*"] })).toBe(false);
});
