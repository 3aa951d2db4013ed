import { expect, test } from "bun:test";
import { keyOf } from "./kernel-entry.ts";
import {
  groupEntries,
  groupOf,
  macOf,
  markOf,
  vniOf,
  peerEntries,
  peersMax,
  replicaEntries,
} from "./tunnel-entries.ts";

const fleetPrefix = "fd123456";
const peer = {
  node: "ff0203040506070809101112131415ff",
  name: "b",
  address: "192.0.2.2",
  block: "10.208.4.0/23",
  isSecured: false,
};

test("a node's MAC address is locally administered unicast, and the VNI comes from the fleet prefix", () => {
  expect(macOf(peer.node)).toBe("fe0203040506");
  expect(vniOf(fleetPrefix)).toBe(0x123456);
});

test("each peer number has its own rule, in the group that its goto targets", () => {
  const rules = new Set<string>();
  for (const number of [1, 63, 64, 65, 127, 128, peersMax]) {
    const own = peerEntries(fleetPrefix, peer, number).flatMap((entry) =>
      entry.kind === "rule" ? [entry] : [],
    );
    const group = groupEntries(groupOf(number)).flatMap((entry) => (entry.kind === "rule" ? [entry] : []));
    const jump = group.find(({ goto }) => goto !== undefined);
    expect(group.some(({ preference }) => preference === jump?.goto)).toBe(true);
    for (const rule of own) {
      expect(rule.mark).toBe(markOf(number));
      expect((rule.mark ?? 0) & (jump?.mask ?? 0)).toBe(jump?.mark ?? -1);
      expect(rule.preference).toBeGreaterThan(jump?.goto ?? Infinity);
      // The kernel's default rules come after these.
      expect(rule.preference).toBeLessThan(30_000);
      rules.add(keyOf(rule));
    }
  }
  expect(rules.size).toBe(14);
});

test("a replica's IPv4 address gets a host route only if it is outside its node's block", () => {
  const replica = { replica: 0, node: peer.node, ipv6: "fd12:3456:1:2:3:4:0:1", ipv4: "10.208.4.10" };
  expect(replicaEntries(fleetPrefix, peer, replica)).toHaveLength(1);
  expect(replicaEntries(fleetPrefix, peer, { ...replica, ipv4: "10.208.6.10" })).toHaveLength(2);
});
