import { expect, test } from "bun:test";
import { canonicalRange, peerChanges, readDevice, type WireguardPeer } from "./wireguard-peers.ts";

const range = canonicalRange("fd00::1/128");
const peer: WireguardPeer = {
  key: "K",
  endpoint: "192.0.2.1:51820",
  isRoaming: true,
  allowed: [range],
  keepaliveSeconds: 25,
  attempt: 0,
};

/** Returns the changes for a device whose latest handshake was at second 1000. */
function changes(wanted: Partial<WireguardPeer>, endpoint = "192.0.2.9:4000", second = 1_060): string[] {
  const { peers } = readDevice(
    `private\tpublic\t51820\toff\nK\t(none)\t${endpoint}\tfd00::1/128\t1000\t5\t5\t25\n`,
  );
  return peerChanges(peers, [{ ...peer, ...wanted }], [peer], second * 1_000).map((one) => one.join(" "));
}

test("the learned endpoint of a peer behind NAT is kept", () => {
  expect(changes({})).toEqual([]);
  expect(changes({ endpoint: undefined, attempt: 1 })).toEqual([]);
});

test("the endpoint is set for a reachable peer that roamed, and for any peer without one", () => {
  expect(changes({ isRoaming: false })).toEqual(["peer K endpoint 192.0.2.1:51820"]);
  expect(changes({}, "(none)")).toEqual(["peer K endpoint 192.0.2.1:51820"]);
});

test("a new attempt recreates the peer, unless a handshake has just succeeded", () => {
  expect(changes({ attempt: 1 })).toEqual([
    "peer K remove",
    `peer K endpoint 192.0.2.1:51820 allowed-ips ${range} persistent-keepalive 25`,
  ]);
  expect(changes({ attempt: 1 }, undefined, 1_002)).toEqual([]);
});

test("the keepalive is turned off when this node becomes reachable", () => {
  expect(changes({ keepaliveSeconds: 0 })).toEqual(["peer K persistent-keepalive 0"]);
});
