import { expect, test } from "bun:test";
import { isProbeable, evaluateProbes, type ProbeResult } from "./self-check.ts";

const machines = [
  { name: "n1", addresses: ["192.0.2.1", "10.0.0.1"], isUp: true },
  { name: "n2", addresses: ["192.0.2.2"], isUp: false },
];

function words(responses: Record<string, ProbeResult>): string | undefined {
  const { obstacle } = evaluateProbes("shop.test", new Map(Object.entries(responses)), {
    machines,
    isPublic: true,
  });
  return obstacle && `${obstacle.message}; ${obstacle.next}`;
}

test.each<[Record<string, ProbeResult>, string]>([
  [{}, "shop.test has no address in DNS; add A or AAAA records that point to 192.0.2.1"],
  [
    { "192.0.2.9": "stranger" },
    "is not part of this fleet (DNS returns 192.0.2.9); point the A record at 192.0.2.1",
  ],
  [
    { "192.0.2.1": "refused" },
    "192.0.2.1:80 refuses connections (DNS returns 192.0.2.1); HTTP-01 validation needs port 80",
  ],
  [
    { "192.0.2.1": "ours", "2001:db8::9": "refused" },
    "[2001:db8::9]:80 refuses connections, and the certificate authority tries IPv6 first",
  ],
  [
    { "192.0.2.1": "ours", "192.0.2.9": "stranger" },
    "(DNS returns 192.0.2.1, 192.0.2.9); remove that A record",
  ],
  [{ "192.0.2.2": "silent" }, "belongs to the dead node n2"],
  [{ "192.0.2.9": "silent" }, "192.0.2.9:80 does not respond"],
  [{ "10.0.0.1": "unfit" }, "the certificate authority cannot reach the address 10.0.0.1"],
])("the results %j produce the expected message", (responses, expected) => {
  expect(words(responses)).toContain(expected);
});

test("if one address works, a dead node or an unroutable address family does not delay the order", () => {
  expect(words({ "192.0.2.1": "ours", "192.0.2.2": "silent", "2001:db8::1": "unknown" })).toBeUndefined();
});

test("an unresponsive address next to a working one is attributed to a dead node", () => {
  const cause = (address: string) =>
    evaluateProbes(
      "shop.test",
      new Map<string, ProbeResult>([
        ["192.0.2.1", "ours"],
        [address, "silent"],
      ]),
      { machines, isPublic: true },
    ).deadAddress?.message;
  expect(cause("192.0.2.2")).toContain("192.0.2.2, which belongs to the dead node n2");
  expect(cause("198.51.100.2")).toContain("may belong to the dead node n2");
});

test("link-local addresses are never probed, and private addresses only for a private CA", () => {
  const addresses = ["169.254.1.1", "::ffff:169.254.1.1", "fe80::1", "0.0.0.0", "10.1.2.3", "192.0.2.1"];
  expect(addresses.filter((one) => isProbeable(one, false))).toEqual(["10.1.2.3", "192.0.2.1"]);
  expect(addresses.filter((one) => isProbeable(one, true))).toEqual(["192.0.2.1"]);
});
