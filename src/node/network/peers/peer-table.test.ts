import { expect, test } from "bun:test";
import type { MemberRecord, MemberStatus } from "../../../model/fleet/member.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { PeerTable } from "./peer-table.ts";

const self = "0".repeat(32);

function member(
  digit: string,
  block?: number,
  status: MemberStatus = "alive",
  addresses = [`10.0.0.${digit}:7440`],
) {
  const meta = { freeCpuMillis: 0, freeMemoryBytes: 0, protocolVersions: [1, 2] as const };
  return {
    id: digit.repeat(32),
    name: `n${digit}`,
    addresses,
    incarnation: 1,
    status,
    meta: { ...meta, ...omitUndefined({ block }) },
  } satisfies MemberRecord;
}

const tableOf = (addressOf = (_host: string): string | undefined => undefined) =>
  new PeerTable({ hosts: { of: addressOf, keep: () => {} }, learned: () => {} }, self);
const names = (table: PeerTable) => table.peers.map(({ name }) => name);

test("peers are the alive and suspect members that have a block", () => {
  const table = tableOf();
  const changed = table.update(
    [
      member("0", 1),
      member("1", 2),
      member("2", 3, "suspect"),
      member("3", 4, "dead"),
      member("4", 5, "left"),
      member("5"),
    ],
    1,
    false,
  );
  expect(names(table)).toEqual(["n1", "n2"]);
  expect(changed).toEqual(["1".repeat(32), "2".repeat(32)]);
  expect(table.peers[0]).toEqual({
    node: "1".repeat(32),
    name: "n1",
    address: "10.0.0.1",
    otherAddresses: [],
    block: "10.208.4.0/23",
    isOlder: true,
  });
  expect(table.claims.map(({ block, isPresent }) => [block, isPresent])).toEqual([
    [2, true],
    [3, true],
    [4, false],
  ]);
  expect(table.update([member("1", 2), member("2", 3, "dead")], 1, false)).toEqual(["2".repeat(32)]);
});

test("a key is remembered as long as its block is", () => {
  const table = tableOf();
  const keyed = { ...member("1", 2), meta: { ...member("1", 2).meta, wireguard: "key" } };
  const keys = () => table.peers.map(({ key }) => key);
  table.update([keyed, member("2", 3)], 1, false);
  expect(keys()).toEqual(["key", undefined]);
  // The key is kept with the block.
  expect(table.update([member("1"), member("2")], 1, true)).toEqual([]);
  expect(keys()).toEqual(["key", undefined]);
  expect(table.update([member("1", 2), member("2", 3)], 1, false)).toEqual(["1".repeat(32)]);
  expect(keys()).toEqual([undefined, undefined]);
});

test("when two nodes claim one block, the earlier owner keeps the route", () => {
  const table = tableOf();
  table.update([member("2", 7)], 1, false);
  table.update([member("1", 7), member("2", 7), member("3", 1)], 1, false);
  expect(names(table)).toEqual(["n2"]);
  table.update([member("1", 7), member("2", 8), member("3", 9)], 1, false);
  expect(names(table)).toEqual(["n1", "n2", "n3"]);
});

test("with keepsBlocks, a member keeps the block that it last gossiped", () => {
  const table = tableOf();
  table.update([member("1", 7)], 1, false);
  expect(table.update([member("1")], 1, true)).toEqual([]);
  expect(names(table)).toEqual(["n1"]);
  table.update([member("1")], 1, false);
  expect(names(table)).toEqual([]);
});

test("a node that advertises a host name is reached at the resolved address", () => {
  const found = new Map([["one.lan", "192.168.1.7"]]);
  const table = tableOf((host) => found.get(host));
  table.update(
    [member("1", 2, "alive", ["one.lan:7440"]), member("2", 3, "alive", ["two.lan:7440"])],
    1,
    false,
  );
  expect(table.peers.map(({ address }) => address)).toEqual(["192.168.1.7"]);
  table.update([member("1", 2, "alive", ["one.lan:7440", "[fd77::1]:7440"])], 1, false);
  expect(table.peers).toMatchObject([{ address: "192.168.1.7", otherAddresses: ["fd77::1"] }]);
});

test("an outbound-only peer has no address, and each path names its outbound-only ends", () => {
  const relays = ["1".repeat(32)];
  const atHome = (one: MemberRecord): MemberRecord => ({
    ...one,
    addresses: [`10.0.0.1:7440/${one.id}`],
    meta: { ...one.meta, relays },
  });
  const table = tableOf();
  const others = [member("1", 2), atHome(member("2", 3))];
  table.update([member("0", 1), ...others], 1, false);
  expect(table.peers.map(({ address, nat }) => [address, nat])).toEqual([
    ["10.0.0.1", undefined],
    ["", "remote"],
  ]);
  expect(table.update([atHome(member("0", 1)), ...others], 1, false)).toHaveLength(2);
  expect(table.peers).toMatchObject([{ nat: "local" }, { nat: "both", relays }]);
});

test("a reverse proxy's host is used only if the member has no other address", () => {
  const table = tableOf((host) => (host === "fleet.example.com" ? "10.0.0.9" : undefined));
  table.update(
    [
      member("1", 2, "alive", ["10.0.0.1:7440", "wss://fleet.example.com"]),
      member("2", 3, "alive", ["wss://fleet.example.com/muster", "ws://[fd00::2]:7442"]),
      member("3", 4, "alive", ["wss://fleet.example.com/muster"]),
    ],
    1,
    false,
  );
  expect(table.peers).toMatchObject([
    { address: "10.0.0.1", otherAddresses: [] },
    { address: "fd00::2", otherAddresses: [] },
    { address: "10.0.0.9", otherAddresses: [] },
  ]);
});
