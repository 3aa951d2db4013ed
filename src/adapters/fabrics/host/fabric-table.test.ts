import { expect, test } from "bun:test";
import { linkGroupOf } from "./access/access-rules.ts";
import { fabricTableRules } from "./fabric-table.ts";

const rules = fabricTableRules();

test("the links of replicas without metadata pass the metadata chain, and no others", () => {
  const groups = /^iifgroup \{ (.*) \} oifname "up0" jump to_metadata$/m.exec(rules)?.[1]?.split(", ");
  const reaches = [[], ["machines"], ["metadata"], ["machines", "metadata"]] as const;
  const specs = [...reaches.map((reach) => ({ reach })), {}];
  expect(specs.map((spec) => groups?.includes(`${linkGroupOf(spec)}`))).toEqual([
    true,
    true,
    false,
    false,
    false,
  ]);
});

test("the metadata chain exempts only DNS and the gateway, and refuses the addresses of each provider", () => {
  const [dns, gateway, ipv4 = "", ipv6 = "", end] =
    rules.split("chain to_metadata {\n")[1]?.split("\n") ?? [];
  expect([dns, gateway, end]).toEqual([
    "meta l4proto { tcp, udp } th dport 53 return",
    "ip daddr { 169.254.1.1, 169.254.1.2 } return",
    "}",
  ]);
  expect(/^ip daddr \{ (.*) \} goto refuse$/.exec(ipv4)?.[1]?.split(", ")).toContainValues([
    "169.254.0.0/16",
    "100.100.100.200",
    "168.63.129.16",
    "192.0.0.192",
  ]);
  expect(/^ip6 daddr \{ (.*) \} goto refuse$/.exec(ipv6)?.[1]?.split(", ")).toContainValues([
    "fd00:ec2::/64",
    "fd20:ce::254",
    "fd00:c1::a9fe:a9fe",
    "fd00:42::42",
  ]);
});

test("an established packet passes two rules of the forward chain", () => {
  const forward = rules.split(/^chain forward .*\n/m)[1]?.split("\n");
  expect(forward?.indexOf("ct state established,related accept")).toBe(1);
});
