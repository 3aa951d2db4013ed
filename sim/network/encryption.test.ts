/** The paths that may be plain, and the warnings and the taint of a reachable node without a path. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import * as v from "valibot";
import { membershipDefaults } from "../../src/core/membership/options.ts";
import { defined } from "../../src/model/assert.ts";
import { runtimeBitsOf } from "../../src/model/runtimes/advertised.ts";
import { warningKey } from "../../src/model/usage/warnings.ts";
import { cachedMemberSchema } from "../../src/node/fleet/membership/member-cache.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { outageMs } from "../../src/node/network/nat/overlay-taint.ts";
import { decodeAs, encode } from "../../src/wire/encoding/codec.ts";
import { lanLink, World } from "../world/world.ts";

const all = [1, 2, 3];
let world: World;
beforeEach(async () => {
  world = new World({ seed: 5, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  // A node gossips its encryption mode with its runtimes.
  for (const node of world.nodes) node.runtimes = ["runc"];
  await world.boot();
  await world.run(5_000);
});
afterEach(() => world.close());

const nameOf = (id: string): string =>
  defined(
    world.nodes.find((node) => node.id === id),
    id,
  ).name;
/** Returns the paths on which a node would send plain VXLAN, such as `n1>n2`. */
const plainPaths = (): readonly string[] =>
  world.nodes
    .flatMap(({ name, routes }) =>
      routes.peers.flatMap((peer) => (peer.needsEncryption ? [] : `${name}>${nameOf(peer.node)}`)),
    )
    .toSorted();
const reported = (): readonly string[] =>
  defined(world.node(1).agent, "an agent")
    .fleet.nodes()
    .flatMap(({ name, warnings = [], taints = [] }) =>
      [...warnings.map(warningKey), ...taints].map((text) => `${name}: ${text}`),
    )
    .toSorted();

async function restart(
  index: number,
  change: (node: ReturnType<World["node"]>) => void = () => {},
): Promise<void> {
  const node = world.node(index);
  world.killAgent(node);
  change(node);
  void world.startAgent(node);
  await world.run(10_000);
}

/** Restarts the nodes together, with their records as protocol version 6 wrote them. */
async function upgrade(indexes: readonly number[]): Promise<void> {
  for (const node of indexes.map((index) => world.node(index))) {
    world.killAgent(node);
    const table = defined(node.disk.records.get("node"), "the node's table");
    table.set(
      "block",
      encode(decodeAs(v.object({ block: v.number() }), defined(table.get("block"), "a block"))),
    );
    const members = defined(node.disk.records.get("members"), "the cached members");
    for (const [id, bytes] of members) {
      const member = decodeAs(cachedMemberSchema, bytes);
      members.set(id, encode({ ...member, meta: { ...member.meta, runtimeBits: runtimeBitsOf(["runc"]) } }));
    }
  }
  for (const index of indexes) void world.startAgent(world.node(index));
  await world.run(20_000);
}

function mark(set: "silent" | "encrypted", one: number, other: number): void {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    world.node(from).routes[set].add(world.node(to).id);
    world.node(from).routes.pathsChanged();
  }
}

test("a path is plain only while both ends have encryption off", async () => {
  expect(plainPaths()).toEqual([]);
  await restart(1, (node) => (node.isEncryptionOff = true));
  expect(plainPaths()).toEqual([]);
  await restart(2, (node) => (node.isEncryptionOff = true));
  expect([plainPaths(), reported()]).toEqual([["n1>n2", "n2>n1"], []]);
  await restart(1, (node) => (node.isEncryptionOff = false));
  expect(plainPaths()).toEqual([]);
});

test("upgraded nodes keep their plain paths with a warning, and an encrypted path never falls back", async () => {
  await upgrade(all);
  expect(plainPaths()).toHaveLength(6);
  expect(reported()).toEqual(["n1: unencrypted n2, n3", "n2: unencrypted n1, n3", "n3: unencrypted n1, n2"]);
  mark("encrypted", 1, 2);
  await world.run(5_000);
  for (const { routes } of world.nodes) routes.encrypted.clear();
  await restart(1, (node) => (node.isEncryptionOff = true));
  await restart(2);
  expect(plainPaths()).toEqual(["n1>n3", "n2>n3", "n3>n1", "n3>n2"]);
  expect(reported()).toEqual(["n2: unencrypted n3", "n3: unencrypted n1, n2"]);
});

test("an upgraded node requires encryption once all its paths have it, but not while a plain peer is dead", async () => {
  await upgrade(all);
  world.powerOff(world.node(3));
  mark("encrypted", 1, 2);
  await world.run(30_000);
  await restart(3);
  expect(plainPaths()).toHaveLength(4);
  mark("encrypted", 1, 3);
  mark("encrypted", 2, 3);
  await world.run(5_000);
  expect(all.map((index) => world.node(index).agent?.allowsPlainTraffic)).toEqual([false, false, false]);
  expect([plainPaths(), reported()]).toEqual([[], []]);
});

test("a fleet without any encrypted path keeps its plain paths to a node that gossip has dropped", async () => {
  await upgrade(all);
  for (const index of [2, 3]) world.powerOff(world.node(index));
  await world.run(membershipDefaults.forgetAfterMs + 120_000);
  await restart(1);
  await restart(2);
  expect(plainPaths()).toEqual(["n1>n2", "n2>n1"]);
});

test("an older node that has not gossiped its runtimes does not end an upgraded node's plain paths", async () => {
  await upgrade(all);
  await restart(3, (node) => {
    node.protocolVersions = [6, 6];
    delete node.runtimes;
  });
  expect(plainPaths()).toHaveLength(6);
});

test("a blocked path is a warning, and only a node that alone has no path is tainted", async () => {
  mark("silent", 1, 3);
  await world.run(outageMs - 1_000);
  expect(reported()).toEqual([]);
  await world.run(10_000);
  expect(reported()).toEqual(["n1: no-path n3", "n3: no-path n1"]);
  mark("silent", 2, 3);
  await world.run(outageMs + 10_000);
  expect(reported()).toEqual(["n3: no-overlay", "n3: no-path"]);
  mark("silent", 1, 2);
  await world.run(outageMs + 10_000);
  expect(reported()).toEqual(["n1: no-path", "n2: no-path", "n3: no-path"]);
  for (const { routes } of world.nodes) routes.silent.clear();
  await world.run(10_000);
  expect(reported()).toEqual([]);
});

test("the restart of an agent taints no other node in a fleet without any path", async () => {
  for (const [one, other] of [
    [1, 2],
    [1, 3],
    [2, 3],
  ] as const)
    mark("silent", one, other);
  await world.run(2 * outageMs);
  world.killAgent(world.node(2));
  void world.startAgent(world.node(2));
  const isTainted = (): boolean => reported().some((text) => text.endsWith("no-overlay"));
  expect(await world.until(isTainted, 2 * outageMs)).toBe(false);
  expect(reported()).toEqual(["n1: no-path", "n2: no-path", "n3: no-path"]);
});

test("the survivor of a fleet gets neither a warning nor a taint", async () => {
  for (const index of [2, 3]) {
    mark("silent", 1, index);
    world.powerOff(world.node(index));
  }
  expect(await world.until(() => reported().length > 0, 3 * outageMs)).toBe(false);
});
