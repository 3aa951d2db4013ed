import { describe, expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import { parseIpv4Range } from "../../model/network/ipv4-range.ts";
import { addressBytes, addressText, canonicalIpv6, ipv6Bytes, isIpv6, pickIpv4 } from "./addresses.ts";

describe("IPv4 range", () => {
  test("the base is the network address", () => {
    expect(parseIpv4Range("10.210.7.9/16")).toEqual({ base: 0x0ad2_0000, size: 65_536 });
  });

  for (const text of [
    "10.210.0.0",
    "10.210.0.0/32",
    "10.210.0/16",
    "10.256.0.0/16",
    "a.b.c.d/16",
    "10.0.0.0/4",
  ])
    test(`${text} is rejected`, () => {
      expect(parseIpv4Range(text)).toBeUndefined();
    });

  test("addresses are allocated round-robin, which delays reuse", () => {
    const range = defined(parseIpv4Range("10.0.0.0/29"), "a range");
    const none = () => false;
    expect(pickIpv4(range, none, undefined)).toBe("10.0.0.1");
    expect(pickIpv4(range, none, "10.0.0.1")).toBe("10.0.0.2");
    expect(pickIpv4(range, (address) => address === "10.0.0.6", "10.0.0.5")).toBe("10.0.0.1");
    expect(pickIpv4(range, () => true, "10.0.0.3")).toBeUndefined();
  });
});

describe("IPv6", () => {
  test("all notations of an address give the same canonical form", () => {
    expect(ipv6Bytes("fe80::1").toString("hex")).toBe("fe800000000000000000000000000001");
    for (const text of ["fd12:0:0:0:0:0:0:1", "FD12::0001", "fd12::1"])
      expect(canonicalIpv6(text)).toBe("fd12::1");
    expect(canonicalIpv6("0:0:0:0:0:0:0:0")).toBe("::");
  });

  for (const text of [
    "",
    "1",
    "1:2:3:4:5:6:7",
    "1::2::3",
    "1:2:3:4:5:6:7:8:9",
    "g::",
    ":::",
    ":1::",
    "::1:",
    "::1.2.3.4",
    "1:2:3:4:5:6:7::8",
    "12345::",
  ])
    test(`"${text}" is rejected`, () => {
      expect(isIpv6(text)).toBe(false);
    });
});

test("addressText returns the canonical form of an address", () => {
  for (const text of [
    "10.0.0.255",
    "::",
    "::1",
    "fd12::",
    "fd10:0:1:0:a:b:c:d",
    "1:0:0:2::3",
    "1:2:3:4:5:6:7:8",
  ])
    expect(addressText(addressBytes(text))).toBe(text);
});
