import { expect, test } from "bun:test";
import { loginsFor } from "../../../model/images/pull-access.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";
import { object, placesOf, specOf, workload } from "../testing/objects.ts";
import { translate } from "../translate.ts";

const secretOf = (type: string, value: object) =>
  object("Secret", type, {
    type: `kubernetes.io/${type}`,
    stringData: { [`.${type}`]: JSON.stringify(value) },
  });
const modern = secretOf("dockerconfigjson", {
  auths: { "https://index.docker.io/v1/": { auth: btoa("a:b:c") } },
});
const old = secretOf("dockercfg", { "ghcr.io/shop/": { username: "d", password: "e" } });
const names = "imagePullSecrets: [{name: absent}, {name: dockerconfigjson}, {name: dockercfg}]";
const account = object("ServiceAccount", "default", names);

test("pull secrets of a pod or its account become logins outside the template hash", () => {
  for (const { template } of [
    specOf(workload({ pod: names }), modern, old),
    specOf(workload(), account, modern, old),
  ]) {
    expect(template.ownConfigs).toMatchObject([
      { registry: "ghcr.io/shop", content: "d:e", secret: true },
      { registry: "docker.io", content: "a:b:c", secret: true },
    ]);
    expect(templateHashOf(template)).toBe(templateHashOf(specOf(workload()).template));
  }
});

test("a change of an account's Secret reaches the account's workloads", () => {
  expect(translate({ objects: [workload(), account, old], changed: [old] }).workloads).toMatchObject([
    { missing: [] },
  ]);
});

test("a malformed pull secret gets a warning", () => {
  expect(placesOf("warning", workload({ kind: "Pod", pod: names }), secretOf("dockercfg", { a: 1 }))).toEqual(
    ["pod/web spec.imagePullSecrets[2].name"],
  );
});

test.each([
  ["*.example.org", "eu.example.org", 1],
  ["*.example.org", "a.eu.example.org", 0],
  ["example.org", "example.org:5000", 0],
  ["example.org", "example.org.test", 0],
  ["example.org/shop", "example.org", 1],
  ["example.org/blog", "example.org", 0],
])("a login for %s matches %s/shop/web %d times", (pattern, registry, count) => {
  const logins = [{ registry: pattern, user: "", password: "" }];
  expect(loginsFor({ namespace: "shop", logins }, { registry, repository: "shop/web" })).toHaveLength(count);
});
