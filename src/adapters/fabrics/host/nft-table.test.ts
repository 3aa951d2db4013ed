import { expect, test } from "bun:test";
import { elementsOf, nodeTableRules } from "./nft-table.ts";

const web = {
  ipv4: "10.210.0.1",
  ipv6: "fd00::1",
  chosenPorts: [],
  reach: [],
  ports: [
    { container: 80, published: 8080, protocol: "tcp" },
    { container: 53, published: 53, protocol: "udp" },
    { container: 9, protocol: "tcp" },
  ],
} as const;
const six = "fd000000000000000000000000000001";
const table = { table: "m", interfaceGroup: 7, closedPorts: [7440], loopbackResolver: undefined };

test("the sets contain exactly the published ports", () => {
  const elements = Object.fromEntries(
    [...elementsOf([web])].map(([set, own]) => [set, Object.fromEntries(own)]),
  );
  expect(elements).toEqual({
    publish4: { "060000001f900000": "0ad2000100500000", "1100000000350000": "0ad2000100350000" },
    publish6: { "060000001f900000": `${six}00500000`, "1100000000350000": `${six}00350000` },
    ...{ tcp4: {}, tcp6: {}, udp4: {}, udp6: {} },
    ...{ private4: {}, private6: {}, private: {}, permitted4: {}, permitted6: {} },
    served: { "060000001f900000": "", "1100000000350000": "" },
    closed4: { "0ad20001": "" },
    closed6: { [six]: "" },
    local: {},
    self4: { "0ad200010ad20001": "" },
    self6: { [six + six]: "" },
  });
  const filled = [...elementsOf([{ ...web, ports: [] }])].filter(([, own]) => own.size > 0);
  expect(filled.map(([set]) => set)).toEqual(["closed4", "closed6"]);
});

test("a local port is added to the local set, and the first publisher of a port wins", () => {
  const ports = [{ container: 5432, published: 5432, local: true, protocol: "tcp" }] as const;
  const elements = elementsOf([
    { ...web, ports },
    { ...web, ipv4: "10.210.0.2", ports },
  ]);
  expect([...(elements.get("local") ?? [])]).toEqual([["0600000015380000", ""]]);
  expect(elements.get("publish4")?.get("0600000015380000")).toStartWith("0ad20001");
});

test("a port bound to one address goes into the map of that address family", () => {
  const at = (address: string) => ({ container: 5432, published: 5432, protocol: "tcp", address }) as const;
  const elements = elementsOf([{ ...web, ports: [at("192.0.2.7"), at("2001:db8::7")] }]);
  expect([...(elements.get("tcp4") ?? [])]).toEqual([["c000020715380000", "0ad2000115380000"]]);
  expect([...(elements.get("tcp6") ?? [])]).toEqual([
    ["20010db800000000000000000000000715380000", `${six}15380000`],
  ]);
  expect(elements.get("publish4")?.size).toBe(0);
});

test("DNAT rules use syntax that nft 0.9.8 supports", () => {
  const translations = nodeTableRules(table)
    .split("\n")
    .filter((line) => line.includes(" map @"));
  expect(translations).toHaveLength(20);
  for (const line of translations)
    expect(line).toMatch(
      / meta l4proto (tcp|udp) dnat ip6? addr \. port to (ip6? daddr|meta l4proto) \. th dport map /,
    );
});

test("sets are declared before the block of chains, which nft 0.9.8 needs", () => {
  const [before = "", block = ""] = nodeTableRules(table).split("\ntable inet m {\n");
  expect(before.match(/^add (set|map) /gm)?.length).toBe(20);
  expect(block).not.toMatch(/^(set|map) /m);
});
