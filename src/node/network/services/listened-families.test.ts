import { expect, test } from "bun:test";
import type { Listener } from "../../../ports/fabric.ts";
import { familiesOf } from "./listened-families.ts";

const tcp = (port: number, ...families: Listener["families"]): Listener => ({
  port,
  protocol: "tcp",
  families,
});
const declared = [{ container: 80, protocol: "tcp" }] as const;

test("a family is omitted only if the replica certainly does not listen on it", () => {
  expect(familiesOf([], declared)).toBeUndefined();
  expect(familiesOf([tcp(80, "ipv4")], [])).toEqual(["ipv4"]);
  expect(familiesOf([tcp(80, "ipv6")], [])).toEqual(["ipv6"]);
  expect(familiesOf([tcp(80, "ipv4", "ipv6")], [])).toEqual(["ipv4", "ipv6"]);
  expect(familiesOf([tcp(80, "ipv4"), tcp(80, "ipv6")], [])).toEqual(["ipv4", "ipv6"]);
  expect(familiesOf([tcp(80, "ipv4"), tcp(90, "ipv6")], [])).toEqual(["ipv4", "ipv6"]);
});

test("one IPv4-only port disables IPv6, provided that IPv4 reaches every port", () => {
  expect(familiesOf([tcp(80, "ipv4"), tcp(90, "ipv4", "ipv6")], [])).toEqual(["ipv4"]);
  expect(familiesOf([tcp(80, "ipv6"), tcp(90, "ipv4", "ipv6")], [])).toEqual(["ipv4", "ipv6"]);
});

test("declared ports take precedence, and UDP sockets count only if declared", () => {
  expect(familiesOf([tcp(80, "ipv4", "ipv6"), tcp(6060, "ipv4")], declared)).toEqual(["ipv4", "ipv6"]);
  expect(familiesOf([tcp(6060, "ipv4")], declared)).toEqual(["ipv4"]);
  const datagrams: Listener = { port: 53, protocol: "udp", families: ["ipv4"] };
  expect(familiesOf([datagrams], declared)).toBeUndefined();
  expect(familiesOf([datagrams], [{ container: 53, protocol: "udp" }])).toEqual(["ipv4"]);
});
