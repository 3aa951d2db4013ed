import { expect, test } from "bun:test";
import { accessKinds, policyRefusal, type NodePolicy } from "./node-policy.ts";
import type { ContainerTemplate, ReplicaTemplate } from "../deployment/spec.ts";
import { containerDefaults, needsOf, singleContainer } from "../deployment/template.ts";

function isRefused(policy: Partial<NodePolicy>, template: ReplicaTemplate): boolean {
  const whole = { refuseImages: [], refuseNamespaces: [], refuseAccess: [], ...policy };
  return policyRefusal(whole, { ...needsOf(template), namespace: "shop" }) !== undefined;
}

const digest = `sha256:${"a".repeat(64)}`;

test.each([
  ["*:latest", "page", true],
  ["*:latest", "localhost:5000/page", true],
  ["*:latest", "page:1", false],
  ["*:latest", `page@${digest}`, false],
  ["*:latest", `page:latest@${digest}`, true],
  ["page:latest", "page", true],
  [`page@${digest}`, `page:1@${digest}`, true],
  ["docker.io/*", "docker.io:443/team/page", true],
  ["docker.io/*", "docker.io:0443/team/page", true],
  ["docker.io/*", "DOCKER.io/team/page", true],
  ["docker.io/*", "registry-1.docker.io/team/page", true],
  ["docker.io/*", "docker.io.example.com/page", false],
  ["page", "Index.Docker.IO:443/library/page:1", true],
  ["registry-1.docker.io/*", "team/page", true],
  ["Registry.Example.com:443/shop/*", "registry.example.com/shop/web", true],
  ["registry.example.com/*", "registry.example.com:5000/web", false],
  ["*.Example.com/*", "A.example.com:443/web", true],
  ["*:80/*", "example.com:80/web", true],
  ["page:RC", "page:rc", false],
])("the pattern %s and the image %s", (pattern, image, expected) => {
  expect(isRefused({ refuseImages: [pattern] }, singleContainer({ image }))).toBe(expected);
});

const bind = { kind: "bind", source: "/etc", target: "/host", readOnly: true } as const;
const both = "privileged paths";

test.each<[string, Partial<ContainerTemplate>, Partial<ReplicaTemplate>]>([
  ["", {}, {}],
  ["", { capabilities: { drop: ["ALL"], add: ["CHOWN"] } }, { runtime: "runsc", networkMode: "none" }],
  ["", { mounts: [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] }, {}],
  ["privileged", { capabilities: { drop: [], add: ["SYS_ADMIN"] } }, {}],
  ["privileged", { capabilities: { drop: [], add: ["ALL"] } }, {}],
  ["privileged", { allSystemCalls: true }, {}],
  ["privileged", {}, { networkMode: "host" }],
  ["paths", { mounts: [bind] }, {}],
  ["paths", {}, { initContainers: [{ ...containerDefaults, image: "page", mounts: [bind] }] }],
  [both, { privileged: true }, {}],
  [both, { devices: ["/dev/sda"] }, {}],
  [both, {}, { pid: "host" }],
  [both, {}, { ipc: "host" }],
  [both, {}, { runtime: "process" }],
  [both, {}, { runtime: "other" }],
])("the refuseAccess values [%s] refuse %j %j", (words, container, replica) => {
  const template = singleContainer({ image: "page", ...container }, replica);
  expect(accessKinds.filter((word) => isRefused({ refuseAccess: [word] }, template)).join(" ")).toBe(words);
});
