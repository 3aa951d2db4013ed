/** The paths on which a member that missed a key change could pass the new keys to the forgotten machine. */
import { afterEach, describe, expect, test } from "bun:test";
import { MemoryTransport } from "../../src/adapters/transports/memory-transport.ts";
import { defined } from "../../src/model/assert.ts";
import { encode } from "../../src/wire/encoding/codec.ts";
import { proposalOf } from "../../src/wire/membership/key-chain.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import {
  agentOf,
  bootFleet,
  closeWorld,
  knows,
  log,
  nextRequest,
  settled,
  world,
} from "../large-fleets/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

const timeoutMs = 2_000;
const peerOf = ({ id, address }: SimulatedNode) => ({ id, addresses: [address] });
const newestKeys = () => defined(world.node(1).keys.changes.at(-1), "a key change");

async function forget(id: string, by = world.node(1)): Promise<void> {
  const forgotten = agentOf(by).fleet.forget(id, { ...nextRequest(), force: true });
  expect(await settled(forgotten, 60_000)).toMatchObject({ ok: true });
}

/** Runs a machine without an agent. Returns a function for calls, and the text of all received calls. */
async function withoutAgent(node: SimulatedNode) {
  const transport = new MemoryTransport(world.net, { ...peerOf(node), machine: node.host });
  const received: string[] = [];
  await transport.start({
    datagram: () => {},
    post: () => {},
    open: (_from, _method, _header, stream) => stream.abort(),
    call: async (_from, _method, payload) => {
      received.push(Buffer.from(payload).toString());
      throw new Error("no agent runs");
    },
  });
  const call = async (to: SimulatedNode, method: string, request: unknown): Promise<string> =>
    Buffer.from(await settled(transport.call(peerOf(to), method, encode(request), { timeoutMs }))).toString();
  return { call, received };
}

describe.each([
  ["full views", undefined],
  ["partial views", 10],
])("with %s", (_, viewSize) => {
  /** Forgets a machine while a member's full disk keeps it from storing the new keys. */
  async function forgetWithLateMember() {
    await bootFleet({ nodes: 5, viewSize });
    const [late, lost] = [world.node(3), world.node(4)];
    world.powerOff(lost);
    await world.run(5_000);
    late.disk.isFull = true;
    await forget(lost.id);
    expect(late.keys.changes).toEqual([]);
    return { late, lost };
  }
  const relayRequest = (name: string, request: unknown) => ({
    to: peerOf(world.node(1)),
    name,
    payload: encode(request),
    timeoutMs,
  });

  test("a new ID with the old keys gets no invite through a late member", async () => {
    const { late } = await forgetWithLateMember();
    const { call } = await withoutAgent(world.addNode());
    const request = relayRequest(methods.relayInvite.name, { ttlMs: 60_000, isSingle: false });
    for (const layer of ["relay", "detour"])
      expect(await call(late, layer, request)).toContain("newest keys");
  });

  test("the forgotten machine gets no keys as the relay of a member's request to a late member", async () => {
    const { late, lost } = await forgetWithLateMember();
    const { call } = await withoutAgent(lost);
    const payload = encode(relayRequest(methods.keys.name, {}));
    const response = await call(late, "relay.passed-on", {
      from: world.node(2).id,
      name: "detour",
      payload,
      relayKeys: [],
    });
    expect(response).not.toContain(newestKeys().datagramKey);
    expect(response).toContain("newest keys");
  });

  test.if(isLong)("a second key change sends no keys to a new ID whose relay is a late member", async () => {
    const { late } = await forgetWithLateMember();
    const newId = world.addNode();
    world.setNat(newId, true);
    await world.startAgent(newId);
    expect(await world.until(() => knows(world.node(1), newId), 60_000)).toBe(true);
    await world.run(20_000);
    await forget("f".repeat(32));
    await world.run(70_000);
    late.disk.isFull = false;
    expect(await world.until(() => late.keys.changes.length === 2, 60_000)).toBe(true);
    await world.run(40_000);
    expect(newId.keys.changes).toEqual([]);
  });

  test.if(isLong).each(seeds(1, 2))(
    "members behind NAT get the keys and stay alive, seed %d",
    async (seed) => {
      await bootFleet({ seed, nodes: 16, viewSize, behindNat: [9, 10, 11, 12, 13, 14, 15, 16] });
      await world.run(10_000);
      for (const [index, by] of [
        [2, 1],
        [3, 16],
      ] as const) {
        world.powerOff(world.node(index));
        await world.run(10_000);
        const { length } = log;
        await forget(world.node(index).id, world.node(by));
        await world.run(20_000);
        expect(
          world.live.filter(({ keys }) => keys.changes.length !== index - 1).map(({ name }) => name),
        ).toEqual([]);
        expect(log.slice(length).filter((line) => line.includes("member is dead"))).toEqual([]);
      }
    },
  );

  test("the new keys do not travel through the forgotten machine if it is a member's relay", async () => {
    await bootFleet({ nodes: 3, viewSize });
    const [lost, hidden] = [world.node(3), world.addNode()];
    world.setNat(hidden, true);
    await world.startAgent(hidden);
    for (const index of [1, 2]) world.net.cut(hidden.id, world.node(index).id);
    const seen = (node: SimulatedNode) => agentOf(world.node(1)).discovery.known(node.id);
    expect(await world.until(() => seen(hidden)?.meta.relays?.join() === lost.id, 60_000)).toBe(true);
    await world.run(5_000);
    world.powerOff(lost);
    await world.until(() => seen(lost)?.status === "dead", 10_000);
    const { received } = await withoutAgent(lost);
    await forget(lost.id);
    expect(received.join()).not.toContain(newestKeys().datagramKey);
  });
});

test.each(isLong ? ["the query", "only the keys"] : ["the query"])(
  "a repeated query does not put a new ID on the allowlist of a member that missed %s",
  async (missed) => {
    await bootFleet({ nodes: 4 });
    const [late, lost, rest] = [world.node(3), world.node(4), world.nodes.slice(0, 2)];
    const cutOff = (node: SimulatedNode) => {
      for (const other of rest) world.net.cut(node.id, other.id);
    };
    world.powerOff(lost);
    if (missed === "the query") cutOff(late);
    await world.run(5_000);
    late.disk.isFull = true;
    await forget(lost.id);
    cutOff(late);
    await world.run(35_000);
    late.disk.isFull = false;

    const newId = world.addNode();
    cutOff(newId);
    await world.startAgent(newId);
    expect(await world.until(() => knows(late, newId), 30_000)).toBe(true);
    await world.run(10_000);
    // The query travelled under the old datagram key, so its content is no secret.
    const request = { by: newId.id, proposal: proposalOf(newestKeys()) };
    expect((await settled(agentOf(newId).discovery.query(methods.agreeOnKeys, request))).responded).toBe(2);
    world.net.healAll();
    expect(await world.until(() => late.keys.changes.length === 1, 60_000)).toBe(true);
    await world.run(10_000);
    expect(newId.keys.changes).toEqual([]);
  },
);
