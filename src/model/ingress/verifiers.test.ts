import { expect, test } from "bun:test";
import type { Reach } from "../network/reach.ts";
import { mayUseVerifier } from "./verifiers.ts";

const onPort = (port: number): Reach => ({
  allowPorts: [{ from: "shop/*", ports: [{ first: port, last: port, protocol: "tcp" }] }],
});

test.each<[string, Reach, boolean]>([
  ["shop/sso", {}, true],
  ["shop/sso", { private: true }, false],
  ["shop/web", { private: true }, true],
  ["sso/proxy", {}, false],
  ["sso/proxy", { allow: ["shop/web"], private: true }, true],
  ["sso/proxy", { allow: ["shop/api", "muster/entrance"] }, false],
  ["sso/proxy", onPort(4180), true],
  ["sso/proxy", onPort(4181), false],
])("shop/web may use the verifier %s with %j: %p", (verifier, reach, expected) => {
  expect(mayUseVerifier({ caller: "shop/web", verifier, port: 4180 }, reach)).toBe(expected);
});
