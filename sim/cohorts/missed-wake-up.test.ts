/** A quiesced follower loses its leader's last Raft messages, while their nodes keep probing each other. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { NodeId } from "../../src/model/ids.ts";
import type { Transport } from "../../src/ports/transport.ts";
import { encode } from "../../src/wire/encoding/codec.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "notes" };
/** The node that receives no Raft messages. */
let deaf: NodeId | undefined;
const transports = new Map<SimulatedNode, Transport>();
afterEach(closeWorld);

function lossy(transport: Transport, node: SimulatedNode): Transport {
  transports.set(node, transport);
  const post: Transport["post"] = (to, channel, payload) => {
    const isRaft = channel === "consensus" || channel === "beats";
    if (!isRaft || to.id !== deaf) transport.post(to, channel, payload);
  };
  return { ...transport, post };
}

const memberOn = ({ agent }: SimulatedNode) => agent?.cohorts()[0];

/** Creates a document, and returns its leader and a follower once the group is idle. */
async function quiesced(nodes: number): Promise<readonly [SimulatedNode, SimulatedNode]> {
  deaf = undefined;
  await bootWorld({ seed: 1, nodes, doubles: { transport: lossy } });
  await world.run(2_000);
  await world.settle(
    agentOf(world.node(1)).documents.put({ ...key, content: "old" }, { requestId: "a" }),
    10_000,
  );
  await world.run(15_000);
  const leader = world.nodes.find((node) => memberOn(node)?.isLeader === true);
  const follower = world.nodes.find((node) => memberOn(node)?.isLeader === false);
  return [defined(leader, "a leader"), defined(follower, "a follower")];
}

test("a follower that missed a deletion drops its member, and serves the next document of that name", async () => {
  const [leader, follower] = await quiesced(3);
  const { documents } = agentOf(leader);
  deaf = follower.id;
  await world.settle(documents.delete(key, { requestId: "b" }), 10_000);
  expect(await world.until(() => memberOn(leader) === undefined, 60_000)).toBe(true);
  await world.run(100);
  deaf = undefined;
  expect(await world.until(() => memberOn(follower) === undefined, 30_000)).toBe(true);
  await world.settle(documents.put({ ...key, content: "new" }, { requestId: "c" }), 10_000);
  expect(await world.settle(agentOf(follower).documents.get(key), 10_000)).toMatchObject({
    value: { content: "new" },
  });
});

test("a follower that missed its own removal drops its member", async () => {
  const [leader, follower] = await quiesced(3);
  await world.startAgent(world.addNode());
  await world.run(5_000);
  deaf = follower.id;
  // Another shared cohort would cause these keepalives, so the leader's node stays healthy for the follower.
  const keepAlive = (): void => {
    const to = { id: follower.id, addresses: [follower.address] };
    transports.get(leader)?.post(to, "beats", encode({ beats: [], answers: [] }));
    world.clock.at(world.clock.now() + 400, keepAlive);
  };
  keepAlive();
  await world.settle(agentOf(follower).fleet.availabilities.set(follower.name, "draining"), 10_000);
  const isRemoved = (): boolean => memberOn(leader)?.peers.ids.includes(follower.id) === false;
  expect(await world.until(isRemoved, 60_000)).toBe(true);
  await world.run(100);
  deaf = undefined;
  expect(await world.until(() => memberOn(follower) === undefined, 30_000)).toBe(true);
});
