import { expect, test } from "bun:test";
import { nodeAddress, replicaAddress, serviceAddress } from "./address.ts";

const prefix = "fd123456";
const deployment = "00112233445566778899aabbccddeeff";

test("replicas, deployments and nodes get distinct addresses", () => {
  expect(replicaAddress(prefix, deployment, 0)).toBe("fd12:3456:11:2233:4455:6677:0:1");
  expect(replicaAddress(prefix, deployment, 0xffff_fffd)).toBe("fd12:3456:11:2233:4455:6677:ffff:fffe");
  expect(serviceAddress(prefix, deployment)).toBe("fd12:3456:11:2233:4455:6677:ffff:ffff");
  expect(nodeAddress(prefix, deployment, "fabric")).toBe("fd12:3456:0:11:2233:4455:6677:8899");
  expect(nodeAddress(prefix, deployment, "machine")).toBe("fd12:3456:1:11:2233:4455:6677:8899");
});

test("no replica has the service address", () => {
  expect(() => replicaAddress(prefix, deployment, 0xffff_fffe)).toThrow("service address");
});
