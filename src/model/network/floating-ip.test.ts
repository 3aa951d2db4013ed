import { expect, test } from "bun:test";
import { floatingIpRefusal, subnetOf } from "./floating-ip.ts";

const own = [
  { link: "eth0", address: "10.0.0.5", prefixLength: 8 },
  { link: "eth1", address: "10.1.2.130", prefixLength: 25 },
  { link: "eth2", address: "2001:db8:0:7::5", prefixLength: 64 },
];

test("an address belongs on the interface with the smallest subnet of its family", () => {
  const addresses = ["10.1.2.200", "10.1.2.100", "2001:db8:0:7:1:2:3:4", "2001:db8::7", "a00::1", "11.0.0.1"];
  const links = addresses.map((address) => subnetOf(address, own)?.link ?? "none");
  expect(links).toEqual(["eth1", "eth0", "eth2", "none", "none", "none"]);
});

test.each([
  ["10.0.0.5", "own address"],
  ["10.1.2.128", "network address"],
  ["2001:db8:0:7::", "network address"],
  ["10.1.2.255", "broadcast address"],
  ["192.0.2.1", "no network interface"],
])("a machine refuses %s: %s", (address, reason) => {
  expect(floatingIpRefusal({ address }, own)).toContain(reason);
});

test("a routed address needs no subnet, but must not be the machine's own", () => {
  expect(floatingIpRefusal({ address: "192.0.2.1", routed: true }, own)).toBeUndefined();
  expect(floatingIpRefusal({ address: "10.0.0.5", routed: true }, own)).toContain("own address");
});
