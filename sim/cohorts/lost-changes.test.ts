/** An acknowledged change that a merge discards must leave a conflict, also if a deletion or a creation is involved. */
import { afterEach, expect, test } from "bun:test";
import { quorumMemoryMs } from "../../src/core/bootstrap/recovery/kept-quorum.ts";
import { defaultCohortOptions } from "../../src/core/cohort/options.ts";
import { defined } from "../../src/model/assert.ts";
import { agentOf, closeWorld, world } from "../storage/harness.ts";
import { isolate } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  acknowledged,
  boot,
  heal,
  key,
  ledger,
  lostDocumentWrites,
  lostWrites,
  partition,
  put,
  remove,
  write,
} from "./ledger-harness.ts";

/** Too large for a cohort record. */
const padding = " ".repeat(130 * 1024);

afterEach(closeWorld);

const memberOn = (node: SimulatedNode) => agentOf(node).cohorts()[0];

/** Sends a write, and cuts the power of the nodes at the moment of its acknowledgement. */
async function writeAndLosePower(nodes: readonly SimulatedNode[], requestId: string): Promise<void> {
  const spec = { ...key, application: requestId, replicas: 2, template: templateOf("web", 0) };
  ledger.sent(requestId, "web", "declare", requestId);
  const { deployments } = agentOf(defined(nodes[0], "a node"));
  const response = deployments.declare(spec, { requestId, createOnly: false }).then((outcome) => {
    if (outcome.ok) ledger.acknowledged(requestId, outcome.value);
    for (const node of nodes) world.powerOff(node);
    return outcome;
  });
  expect(await world.settle(response, 30_000)).toMatchObject({ ok: true });
}

test("a deletion that loses after its members are gone is a conflict, also of a large document", async () => {
  await boot();
  await write(world.node(1), "r1", "declare");
  const writes = [await put(world.node(1), "first", padding)];
  await partition();
  await write(world.node(1), "r2", "scale");
  await write(world.node(3), "r3", "delete");
  writes.push(await put(world.node(1), "second", padding), await remove(world.node(3), "removal"));
  const isGone = (): boolean => memberOn(world.node(3)) === undefined;
  expect(await world.until(isGone, 2 * defaultCohortOptions.lingerMs, 1_000)).toBe(true);
  await heal();
  expect(ledger.activeCohort("web")?.history.filter(({ kind }) => kind === "conflict")).toHaveLength(1);
  expect([...(await lostWrites()), ...lostDocumentWrites(writes)]).toEqual([]);
});

test("a change that is handed to a deployment during its deletion is reported", async () => {
  await boot();
  await write(world.node(1), "r1", "declare");
  await partition();
  await write(world.node(3), "r2", "scale");
  world.net.healAll();
  const leader = (): SimulatedNode | undefined =>
    world.nodes
      .slice(0, 2)
      .find((node) => memberOn(node)?.isLeader === true && memberOn(node)?.state?.epoch !== 1);
  expect(await world.until(() => leader() !== undefined, 20_000, 0.2)).toBe(true);
  await write(defined(leader(), "a leader"), "r3", "delete");
  await heal();
  expect(await lostWrites()).toEqual([]);
});

test("a change that its voters had not applied at a power cut is reported if it loses to a deletion", async () => {
  await boot();
  await write(world.node(1), "r1", "declare");
  await partition();
  await write(world.node(3), "r2", "delete");
  const quorum = world.nodes.slice(0, 2).toSorted((a) => (memberOn(a)?.isLeader === true ? -1 : 1));
  await writeAndLosePower(quorum, "r3");
  await write(world.node(3), "r4", "declare");
  world.net.healAll();
  for (const node of quorum) {
    await world.startAgent(node);
    await world.run(quorumMemoryMs + 12_000);
  }
  expect(await lostWrites()).toEqual([]);
});

test("a creation that is rolled back after its acknowledgement is reported", async () => {
  await boot();
  ledger.canTie = true;
  await partition();
  await write(world.node(1), "r1", "declare");
  await writeAndLosePower([world.node(3)], "r2");
  world.net.healAll();
  await world.startAgent(world.node(3));
  await heal();
  expect(await lostWrites()).toEqual([]);
  // The two specs have the same template.
  expect(ledger.activeCohort("web")?.conflicts).toHaveLength(1);
});

test.each([
  ["other content", "second", 1],
  ["the same content", "first", 0],
] as const)(
  "the interrupted creation of a large document is a conflict only if it differs: %s",
  async (_text, content, conflicts) => {
    await boot();
    await partition();
    await put(world.node(1), "first", padding);
    const { documents } = agentOf(world.node(3));
    const response = documents.put({ ...key, content: content + padding }, { requestId: "second" });
    void response.then(() => world.powerOff(world.node(3)));
    expect(await world.settle(response, 30_000)).toMatchObject({ ok: true });
    for (const node of world.nodes.slice(0, 2)) world.powerOff(node);
    world.net.healAll();
    for (const node of [world.node(1), world.node(3)]) await world.startAgent(node);
    expect(await world.until(() => world.logged("discarded-creation").length > 0, 20_000, 10)).toBe(true);
    // The winner has no leader yet. A restart ends the handover, so only the stored report remains.
    await world.run(200);
    world.killAgent(world.node(3));
    for (const node of world.nodes.slice(1)) await world.startAgent(node);
    await heal();
    expect(memberOn(world.node(1))?.state?.conflicts ?? []).toHaveLength(conflicts);
    expect(world.logged("conflict-warning").length > 0).toBe(conflicts > 0);
  },
);

test("a change of a large document is reported if the other side has deleted the document as lost", async () => {
  await boot(5);
  await put(world.node(1), "first", padding);
  const holders = world.nodes.filter((node) => memberOn(node) !== undefined);
  const other = defined(
    world.nodes.find((node) => !holders.includes(node)),
    "a node without the document",
  );
  const others = world.nodes.filter((node) => !holders.includes(node));
  for (const a of holders) for (const b of others) world.net.cut(a.id, b.id);
  await world.run(10_000);
  await remove(other, "removal");
  await put(defined(holders[0], "a voter"), "second", padding);
  await heal();
  expect(holders.map((node) => memberOn(node)?.state?.status)).not.toContain("active");
  expect(world.logged("discarded-by-deletion")).toMatchObject([{ documentName: "web" }]);
});

test("a creation that has begun to yield continues if the other creation is deleted", async () => {
  await boot();
  ledger.canTie = true;
  await partition();
  await write(world.node(1), "r1", "declare");
  await write(world.node(3), "r2", "declare");
  world.net.healAll();
  expect(await world.until(() => memberOn(world.node(3))?.standing.kind === "yielding", 20_000, 0.1)).toBe(
    true,
  );
  isolate(world, world.node(3));
  await write(world.node(1), "r3", "delete");
  await heal();
  expect(await lostWrites()).toEqual([]);
  await write(world.node(1), "r4", "scale");
  expect(ledger.activeCohort("web")?.spec).toMatchObject({ application: "r2", replicas: 2 });
});

test("a cohort that has begun to yield merges with a deployment that its minority has created again", async () => {
  const cut = (side: readonly SimulatedNode[]): void => {
    for (const a of side) for (const b of world.nodes) if (!side.includes(b)) world.net.cut(a.id, b.id);
  };
  await boot(7);
  ledger.canTie = true;
  const [quorum, minority] = [world.nodes.slice(0, 2), world.node(3)];
  cut([...quorum, minority]);
  await world.run(10_000);
  await write(world.node(1), "r1", "declare");
  await write(world.node(4), "r2", "declare");
  cut([minority]);
  await world.run(15_000);
  await write(world.node(1), "r3", "scale");
  await write(minority, "r4", "delete");
  await world.run(5_000);
  await write(minority, "r5", "declare");
  world.net.healAll();
  cut([minority]);
  const isYielding = (node: SimulatedNode): boolean => memberOn(node)?.standing.kind === "yielding";
  expect(await world.until(() => quorum.some(isYielding), 20_000, 0.1)).toBe(true);
  world.net.healAll();
  cut([...quorum, minority]);
  await world.run(30_000);
  await heal();
  const groups = world.nodes.flatMap((node) => agentOf(node).cohorts()).map(({ id }) => id);
  expect(new Set(groups).size).toBe(1);
  expect(await lostWrites()).toEqual([]);
});

test.each([0, 1])(
  "a voter that missed its quorum's deletion does not undo it if the other side deleted too, and %d voters are off",
  async (off) => {
    await boot(4);
    await write(world.node(1), "r1", "declare");
    const isolated = defined(
      world.nodes.find((node) => memberOn(node)?.isLeader === false),
      "a follower",
    );
    const quorum = world.nodes.filter((node) => node !== isolated);
    isolate(world, isolated);
    await world.run(15_000);
    const leader = defined(
      quorum.find((node) => memberOn(node)?.isLeader === true),
      "a leader",
    );
    const lagging = defined(
      quorum.find((node) => node !== leader),
      "a follower",
    );
    await write(leader, "r2", "scale");
    world.killAgent(lagging);
    await write(leader, "r3", "delete");
    await write(isolated, "r4", "delete");
    world.net.healAll();
    expect(await world.until(() => world.live.every((node) => !memberOn(node)), 90_000, 1_000)).toBe(true);
    if (off === 1) world.powerOff(leader);
    await world.startAgent(lagging);
    expect(await world.until(() => memberOn(lagging) === undefined, quorumMemoryMs + 30_000, 1_000)).toBe(
      true,
    );
    expect(ledger.activeCohort("web")).toBeUndefined();
    expect(await lostWrites()).toEqual([]);
  },
);

test.each(["deployment", "document"])(
  "a %s with an empty log is reported if it loses to the deletion of a concurrent creation after a restart",
  async (kind) => {
    await boot();
    await partition();
    const [other, creator] = [world.node(1), world.node(3)];
    if (kind === "document") {
      await put(other, "first");
      await remove(other, "removal");
      await put(creator, "second");
    } else {
      await write(other, "r1", "declare");
      await write(other, "r2", "delete");
      // Without replicas, the leader writes nothing after the bootstrap.
      const spec = { ...key, replicas: 0, template: templateOf("web", 0) };
      await acknowledged(agentOf(creator).deployments.declare(spec, { requestId: "r3", createOnly: false }));
    }
    world.killAgent(creator);
    world.net.healAll();
    await world.startAgent(creator);
    await heal();
    expect(world.logged("discarded-by-deletion")).toHaveLength(1);
    expect(world.logged("conflict-warning")).toHaveLength(1);
  },
);

test.each(["deleted", "live"])(
  "a deletion reaches an isolated lineage after its tombstone has lost to a concurrent creation that is %s",
  async (rival) => {
    await boot();
    ledger.canTie = true;
    const [other, deleter] = [world.node(1), world.node(2)];
    isolate(world, other);
    await world.run(10_000);
    await write(deleter, "r1", "declare");
    // The second creation has a later epoch, and so the higher rank.
    await write(other, "r2", "declare");
    await write(other, "r3", "delete");
    await write(other, "r4", "declare");
    await partition();
    await write(deleter, "r5", "delete");
    if (rival === "deleted") await write(other, "r6", "delete");
    world.net.healAll();
    await partition();
    if (rival === "live") await write(other, "r6", "delete");
    await world.run(2 * defaultCohortOptions.lingerMs);
    await heal();
    expect(await lostWrites()).toEqual([]);
    expect(ledger.activeCohort("web")).toBeUndefined();
  },
);
