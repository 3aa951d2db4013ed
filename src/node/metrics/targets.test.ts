import { expect, test } from "bun:test";
import type { MemberMeta, MemberRecord, MemberStatus } from "../../model/fleet/member.ts";
import { machineTargets } from "./targets.ts";

const unstarted: MemberMeta = { freeCpuMillis: 0, freeMemoryBytes: 0, protocolVersions: [3, 3] };

function member(
  number: number,
  reported: Partial<MemberMeta> = {},
  status: MemberStatus = "alive",
): MemberRecord {
  const addresses = [`[fd00::${number}]:7440`, `10.0.0.${number}:7440`];
  const meta = { ...unstarted, life: 1, ...reported };
  return { id: `${number}`, name: `n${number}`, addresses, incarnation: 1, status, meta };
}

const listed = (metricsListen: string, ...others: readonly MemberRecord[]): readonly string[] =>
  machineTargets([member(1), ...others], { id: "1", metricsListen, fleetPrefix: "fd000001" }).flatMap(
    ({ targets }) => targets,
  );

test.each([
  ["[::]:9", ["[fd00::2]:9"]],
  ["0.0.0.0:9", ["10.0.0.2:9"]],
  ["192.0.2.7:9", ["192.0.2.7:9"]],
  ["n2.example:9", ["n2.example:9"]],
  ["127.0.0.1:9", []],
  ["[::1]:9", []],
  ["localhost:9", []],
  ["[::]:0", []],
])("a peer that listens on %s has the targets %j", (metricsListen, targets) => {
  expect(listed("127.0.0.1:1", member(2, { metricsListen }))).toEqual(["127.0.0.1:1", ...targets]);
});

test("a node with WebSocket addresses is scraped at its own host, and not at its reverse proxy", () => {
  const addresses = ["wss://example.com/n2", "ws://10.0.0.2:7440"];
  const node = { ...member(2, { metricsListen: "0.0.0.0:9" }), addresses };
  expect(listed("0.0.0.0:9", node)).toEqual(["10.0.0.1:9", "10.0.0.2:9"]);
});

test("agents on the same machine list each other's loopback addresses", () => {
  const beside = { ...member(2, { metricsListen: "127.0.0.1:2" }), addresses: ["127.0.0.1:7441"] };
  expect(listed("127.0.0.1:1", beside)).toEqual(["127.0.0.1:1", "127.0.0.1:2"]);
});

test("dead members are listed, but not those that left or have no metrics listener", () => {
  const reported = { metricsListen: "0.0.0.0:9" };
  const others = [member(2, reported, "dead"), member(3, reported, "left"), member(4)];
  expect(listed("0.0.0.0:1", ...others)).toEqual(["10.0.0.1:1", "10.0.0.2:9"]);
});

test("a machine that has not yet gossiped its port is listed with the responding node's port", () => {
  const starting = { ...member(2), meta: unstarted };
  expect(listed("0.0.0.0:1", starting, member(3))).toEqual(["10.0.0.1:1", "10.0.0.2:1"]);
  expect(listed("127.0.0.1:1", starting)).toEqual(["127.0.0.1:1"]);
});

test("an outbound-only node is scraped at its overlay address, and not at its relay's address", () => {
  const id = "a".repeat(32);
  const home = {
    ...member(2, { metricsListen: "[::]:9", relays: ["1"] }),
    id,
    addresses: [`10.0.0.1:7440/${id}`],
  };
  expect(listed("0.0.0.0:9", home)).toEqual(["10.0.0.1:9", "[fd00:1:1:aaaa:aaaa:aaaa:aaaa:aaaa]:9"]);
});
