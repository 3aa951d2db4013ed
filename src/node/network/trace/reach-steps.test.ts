import { expect, test } from "bun:test";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { explainReach } from "./reach-steps.ts";

const silent = { nodeName: "n1", at: "way", passes: false, detail: "TCP connection" } as const;
const refused = { ...silent, isRefused: true } as const;
const port = { number: 9_100, protocol: "tcp" } as const;
const template: ReplicaTemplate = {
  initContainers: [],
  containers: [],
  labels: {},
  restart: "always",
  stopTimeoutMs: 0,
};
const side = (name: string, fields: Partial<ReplicaTemplate>) => ({
  name,
  spec: { template: { ...template, ...fields } },
});
const web = side("web", { reach: [] });

test("a refused connection to a machine names reach, or the missing listener if the sender may reach machines", () => {
  expect(explainReach(refused, web, undefined, port)).toMatchObject({
    at: "rules",
    advice: expect.stringContaining("add reach: [machines] to web"),
  });
  for (const sender of [side("old", {}), side("open", { reach: ["machines"] }), undefined])
    expect(explainReach(refused, sender, undefined, port).advice).toStartWith("nothing listens on port 9100");
  expect(explainReach(refused, side("inner", { networkMode: "internal" }), undefined, port)).toBe(refused);
});

test("a connection to a machine that times out blames neither reach nor a missing listener", () => {
  for (const sender of [web, side("open", { reach: ["machines"] })])
    expect(explainReach(silent, sender, undefined, port)).toBe(silent);
});

test("the advice for a refused connection to a machine has the notation of the sender's file", () => {
  const adviceFor = (spec: object) =>
    explainReach(refused, { ...web, spec: { ...web.spec, ...spec } }, undefined, port).advice;
  expect(adviceFor({ application: "shop" })).toContain("x-muster-reach: [machines]");
  expect(adviceFor({ template: { ...web.spec.template, document: {} } })).toContain("muster/reach: machines");
});

test("a refused connection to a replica with host networking names its ports, unless the port is listed", () => {
  const fields = { networkMode: "host", reach: [] } as const;
  expect(explainReach(refused, web, side("hass", fields), port).advice).toBe(
    "add 9100/tcp to the ports of hass",
  );
  for (const receiver of [
    side("hass", { ...fields, labels: { metrics: "9100" } }),
    side("old", { networkMode: "host" }),
    web,
  ])
    expect(explainReach(refused, web, receiver, port)).toBe(refused);
});
