/** Invites, key rotation and relays between nodes that do not know each other. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { keyChainIdOf } from "../../src/wire/membership/key-chain.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  agentOf,
  areFarApart,
  bootFleet,
  closeWorld,
  codeOf,
  knows,
  log,
  nextRequest,
  settled,
  strangerOf,
  strangersOf,
  world,
} from "./harness.ts";

afterEach(closeWorld);

const forget = (by: SimulatedNode, name: string) =>
  settled(agentOf(by).fleet.forget(name, { ...nextRequest(), force: false }), 60_000);
const marks = () => [...new Set(world.live.map(({ keys }) => keyChainIdOf(keys)))];
const deaths = () => log.filter((line) => line.includes("member is dead"));
const responding = async (node: SimulatedNode) =>
  (await settled(agentOf(node).discovery.query(methods.invites, {}))).responded;
const ring = () => world.nodes.toSorted((a, b) => (a.id < b.id ? -1 : 1));

test.if(isLong).each(seeds(1, 6))(
  "a node revokes an invite and forgets machines outside its view, seed %d",
  async (seed) => {
    await bootFleet({ seed });
    const asked = world.node(1);
    const [lost = asked, alsoLost = asked, away = asked, rival = asked] = strangersOf(asked);
    expect(areFarApart(asked, rival)).toBe(true);
    const { invites } = agentOf(asked).fleet;
    const id = "ab".repeat(16);
    await settled(agentOf(lost).fleet.invite({ id, ttlMs: 3_600_000, isSingle: true }));
    expect(await settled(invites.list())).toMatchObject({
      invites: [{ id, nodeName: lost.name, once: true }],
    });
    expect(await settled(invites.revoke("abab"))).toEqual({ id, unreachable: [] });
    expect(await settled(agentOf(away).fleet.invites.isRevoked(id))).toBe(true);
    expect((await settled(invites.list())).invites).toEqual([]);

    expect(codeOf(await forget(asked, lost.name))).toBe("conflict");
    expect(codeOf(await forget(asked, lost.id))).toBe("conflict");
    expect(codeOf(await forget(asked, "n99"))).toBe("not-found");
    for (const node of [lost, alsoLost, away]) world.powerOff(node);
    await world.run(10_000);
    const before = deaths();
    const concurrent = agentOf(rival).fleet.forget(alsoLost.name, { ...nextRequest(), force: false });
    expect(await forget(asked, lost.name)).toMatchObject({
      value: { untold: expect.arrayContaining([away.name]) },
    });
    expect(codeOf(await settled(concurrent, 60_000))).toBe("ok");
    expect(marks()).toEqual([expect.stringMatching(/^2\./)]);
    expect(asked.keys.changes.map(({ members }) => members)).toEqual([[], []]);
    expect(codeOf(await forget(asked, lost.name))).toBe("ok");
    await world.run(12_000);
    expect(deaths()).toEqual(before);

    await world.startAgent(away);
    expect(await world.until(() => marks().length === 1, 10_000)).toBe(true);
    const newId = world.addNode();
    for (const node of [lost, newId]) await world.startAgent(node);
    await world.run(15_000);
    expect([lost.keys.changes, newId.keys.changes]).toEqual([[], []]);
    expect([await responding(asked), await responding(away)]).toEqual([22, 22]);
  },
);

test("a member that missed a key change keeps the new keys from a node that it met afterwards", async () => {
  await bootFleet({ nodes: 5 });
  const [away, lost, rest] = [world.node(5), world.node(4), world.nodes.slice(0, 3)];
  for (const node of [away, lost]) world.powerOff(node);
  await world.run(10_000);
  expect(codeOf(await forget(world.node(3), lost.name))).toBe("ok");
  // The members accept the old datagram key for 10 s.
  await world.run(10_000);

  const newId = world.addNode();
  for (const node of [away, newId]) {
    for (const other of rest) world.net.cut(node.id, other.id);
    await world.startAgent(node);
  }
  expect(await world.until(() => knows(away, newId), 30_000)).toBe(true);
  await world.run(10_000);
  const request = { by: newId.id, proposal: "0".repeat(64) };
  expect((await settled(agentOf(newId).discovery.query(methods.agreeOnKeys, request))).responded).toBe(2);
  world.net.healAll();
  expect(await world.until(() => away.keys.changes.length === 1, 60_000)).toBe(true);
  await world.run(40_000);
  expect(newId.keys.changes).toEqual([]);
});

test.if(isLong)("machines that were cut off during a key change return when the network heals", async () => {
  await bootFleet();
  const [minority, majority] = [world.nodes.slice(0, 5), world.nodes.slice(6)];
  for (const a of minority) for (const b of majority) world.net.cut(a.id, b.id);
  world.powerOff(world.node(6));
  await world.run(30_000);
  expect((await forget(world.node(1), world.node(6).id)).ok).toBe(false);
  expect(codeOf(await forget(world.node(7), "n6"))).toBe("ok");
  await world.run(15_000);
  expect(marks()).toHaveLength(2);
  world.net.healAll();
  expect(await world.until(() => marks().length === 1, 120_000)).toBe(true);
  await world.run(30_000);
  expect(await responding(world.node(1))).toBe(23);
});

test.if(isLong)("a minority with its own ring cannot change the keys, even after a restart", async () => {
  await bootFleet({ nodes: 40 });
  await world.run(180_000);
  const asked = defined(ring()[9], "a node");
  for (const node of ring().slice(19)) world.powerOff(node);
  await world.run(180_000);
  expect(agentOf(asked).discovery.census().counts.alive).toBe(19);
  for (const node of world.live) {
    world.killAgent(node);
    await world.startAgent(node);
  }
  await world.run(30_000);
  expect(await forget(asked, defined(ring()[19], "a node").id)).toMatchObject({
    error: { code: "no-quorum", message: expect.stringContaining("only 19 of the 39") },
  });
  expect(marks()).toEqual([undefined]);
});

test.if(isLong).each(seeds(1, 4))(
  "a node reaches an outbound-only member through relays that it does not know, seed %d",
  async (seed) => {
    const behindNat = Array.from({ length: 12 }, (_, at) => 13 + at);
    await bootFleet({ seed, behindNat });
    await world.run(10_000);
    const relaysOf = (node: SimulatedNode) =>
      (agentOf(node).discovery.known(node.id)?.meta.relays ?? []).flatMap((id) =>
        world.nodes.filter((one) => one.id === id),
      );
    const hidden = behindNat.map((index) => world.node(index));
    expect(hidden.some((node) => relaysOf(node).some((relay) => areFarApart(node, relay)))).toBe(true);
    for (const node of hidden)
      expect(relaysOf(node).map((relay) => knows(node, relay))).toEqual([true, true]);
    const target = defined(
      hidden.find((node) => strangersOf(node, ...relaysOf(node)).length > 0),
      "a target",
    );
    const caller = strangerOf(target, ...relaysOf(target));
    const cordon = async () =>
      codeOf(await settled(agentOf(caller).fleet.availabilities.set(target.name, "cordoned")));
    expect(await cordon()).toBe("ok");
    expect(deaths()).toEqual([]);

    const relay = defined(relaysOf(target)[0], "a relay");
    world.powerOff(relay);
    await world.run(10_000);
    expect(await cordon()).toBe("ok");
    expect(await responding(target)).toBe(23);
    expect(deaths().filter((line) => !line.includes(relay.name))).toEqual([]);
  },
);

test("a node with a full disk says that its change of access may be in effect", async () => {
  await bootFleet({ nodes: 3 });
  await world.run(5_000);
  world.node(1).disk.isFull = true;
  const added = agentOf(world.node(1)).access.add({ name: "ann", role: "viewer" }, { by: "root" });
  expect(await settled(added).catch(String)).toContain("the change may be in effect");
  expect(JSON.stringify(await settled(agentOf(world.node(2)).access.list()))).toContain('"ann"');
});

test.if(isLong)(
  "the machines that still get the keys include a late member, but not the forgotten one",
  async () => {
    await bootFleet({ nodes: 4 });
    world.powerOff(world.node(4));
    await world.run(10_000);
    world.node(3).disk.isFull = true;
    expect(await forget(world.node(1), "n4")).toMatchObject({ value: { untold: ["n3"] } });
  },
);

test("a clock that is ahead does not shrink the fleet whose majority a key change needs", async () => {
  await bootFleet({ nodes: 1 });
  const asked = world.node(1);
  const { discovery } = agentOf(asked);
  const census = discovery.census();
  const larger = spyOn(discovery, "census").mockReturnValue({
    ...census,
    counts: { ...census.counts, alive: 9 },
  });
  await world.run(35_000);
  larger.mockRestore();
  asked.skewMs = 365 * 86_400_000;
  await world.run(35_000);
  expect(await forget(asked, "1".repeat(32))).toMatchObject({
    error: { code: "no-quorum", message: expect.stringContaining("only 1 of the 8") },
  });
});
