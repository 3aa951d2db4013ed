import { expect, test } from "bun:test";
import { specOf } from "../manifest.ts";

test.each([
  ["copies", { copies: "3", storage: "1Gi", syncEvery: "off", mounts: ["data:/d"] }],
  ["mounts", { copies: "2", storage: "1Gi", syncEvery: "off", mounts: { data: "/d" } }],
  ["runtime", { runtime: "v m", warm: "true", ports: ["80"] }],
  ["ports", { runtime: "vm", warm: "true", ports: ["http"] }],
  ["probes", { runtime: "vm", warm: "true", probes: { readiness: { unknown: "1" } } }],
  ["network", { network: "hots", floatingIp: { address: "192.0.2.1" } }],
  ["restart", { restart: "nevre", oneOff: {} }],
])("an error in %s causes no error in the fields that require it", (field, fields) => {
  const value = { name: "db", image: "db", ...fields };
  const spec = specOf({ value, place: ([first]) => ({ path: String(first) }) }, "default");
  expect(new Set(spec.ok ? [] : spec.error.map(({ path }) => path))).toEqual(new Set([field]));
});
