import { expect, test } from "bun:test";
import { isBehind, protocolOf, protocolOfSpec } from "./protocol.ts";
import type { ContainerTemplate } from "./spec.ts";
import { singleContainer } from "./template.ts";

const spec = { namespace: "shop", name: "web", replicas: 1, template: singleContainer({ image: "web" }) };

test("a template needs a newer version only for what that one brought", () => {
  const mount = { kind: "volume", volume: "data", target: "/data", readOnly: false } as const;
  const port = { container: 80, published: 80, protocol: "tcp" } as const;
  const versionOf = (fields: Partial<ContainerTemplate>): number =>
    protocolOf(singleContainer({ image: "web", ...fields }));
  expect([{}, { init: true } as const, { mounts: [mount], ports: [port] }].map(versionOf)).toEqual([2, 2, 2]);
  expect(versionOf({ mounts: [{ ...mount, subpath: "logs" }] })).toBe(3);
  expect(versionOf({ ports: [{ ...port, direct: true }] })).toBe(3);
});

test("a deployment needs a newer version for what it says beside its template, too", () => {
  const mount = { kind: "volume", volume: "data", target: "/data", readOnly: false, shared: true } as const;
  const update = { order: "start-first" } as const;
  const template = singleContainer({ image: "web", mounts: [mount] });
  expect(protocolOfSpec({ ...spec, private: true, update })).toBe(2);
  expect(protocolOfSpec({ ...spec, template, update })).toBe(3);
});

test("an outdated machine holds nothing back", () => {
  expect([1, 2, 3].map((protocol) => isBehind(protocol, 3))).toEqual([false, true, false]);
});
