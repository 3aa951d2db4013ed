import { expect, test } from "bun:test";
import { chooseChallenge } from "./challenge.ts";

test.each([
  [
    'Bearer realm="https://auth.example/token",service="reg.example",scope="repository:a/b:pull,push"',
    "bearer",
    { realm: "https://auth.example/token", service: "reg.example", scope: "repository:a/b:pull,push" },
  ],
  ['BASIC realm="A \\"quoted\\" name, and more"', "basic", { realm: 'A "quoted" name, and more' }],
  [
    'Basic realm="x", Bearer realm="https://a.example/t", service=s',
    "bearer",
    { realm: "https://a.example/t", service: "s" },
  ],
  ['Bearer realm="https://a.example/t",Basic realm="x"', "bearer", { realm: "https://a.example/t" }],
  ['Negotiate, Basic Realm = "x"', "basic", { realm: "x" }],
  ["Negotiate", "negotiate", {}],
] as const)("%s", (header, scheme, parameters) => {
  const challenge = chooseChallenge(header);
  expect(challenge?.scheme).toBe(scheme);
  expect(Object.fromEntries(challenge?.parameters ?? [])).toEqual(parameters);
});

test("a header without a challenge yields undefined", () => {
  for (const header of ["", " , ", '"']) expect(chooseChallenge(header)).toBeUndefined();
});
