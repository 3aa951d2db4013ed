import { expect, test } from "bun:test";
import { networkLines } from "../guest/setup-lines.ts";
import { parseLinks } from "./tap.ts";

test("the guest gets the replica's addresses and routes, and none that the kernel derives", () => {
  const addresses = [
    { local: "10.0.0.2", prefixlen: 32, scope: "global" },
    { local: "fe80::2", prefixlen: 64, scope: "link" },
  ];
  const link = { ifname: "eth0", link_type: "ether", flags: ["UP"], mtu: 1_420, addr_info: addresses };
  const routes = [
    { dst: "default", gateway: "fe80::1" },
    { dst: "127.0.0.11", gateway: "10.0.0.1", table: "local" },
    { dst: "10.0.0.1" },
    { dst: "10.0.0.2", type: "local", table: "local" },
    { dst: "fe80::/64", protocol: "kernel" },
  ].map((route) => ({ ...route, dev: "eth0" }));
  const links = parseLinks(
    `${JSON.stringify([link, { ...link, ifname: "vmtap0" }])}\n${JSON.stringify(routes)}`,
  );
  expect(networkLines(links).filter((line) => line.startsWith("ip"))).toEqual([
    "ip link set 'eth0' up mtu '1420'",
    "ip address add '10.0.0.2/32' dev 'eth0'",
    "ip route replace '10.0.0.1' dev 'eth0'",
    "ip route replace '::/0' dev 'eth0' via 'fe80::1'",
    "ip route replace '127.0.0.11' dev 'eth0' via '10.0.0.1' table 255",
  ]);
});
