/** Tests that X6 fails for each way to lose a write silently, and only then. */
import { afterEach, expect, test } from "bun:test";
import type { WriteResponse } from "../../src/api/writes.ts";
import { defined } from "../../src/model/assert.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { documentCohortName } from "../../src/wire/encoding/digest.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { isolate } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";
import type { AcknowledgedWrite } from "./contents.ts";
import { WriteLedger } from "./writes.ts";

const key = { namespace: "default", name: "web" };
let ledger: WriteLedger;

afterEach(closeWorld);

async function boot(): Promise<void> {
  await bootWorld({ seed: 7, nodes: 3, recoverAfterMs: 1_000 });
  ledger = new WriteLedger(world);
}

async function acknowledged<T>(response: Promise<Outcome<T, Problem>>): Promise<T> {
  const outcome = await world.settle(response, 30_000);
  if (outcome?.ok !== true) throw new Error(JSON.stringify(outcome));
  await world.run(1_000);
  return outcome.value;
}

async function write(
  node: SimulatedNode,
  requestId: string,
  what: "declare" | "scale" | "restart" | "delete",
) {
  const { deployments } = agentOf(node);
  const spec = { ...key, application: requestId, replicas: 1, template: templateOf("web", 0) };
  const requests: Record<typeof what, () => Promise<Outcome<WriteResponse, Problem>>> = {
    declare: () => deployments.declare(spec, { requestId, createOnly: false }),
    scale: () => deployments.scale(key, 2, { requestId }),
    restart: () => deployments.restart(key, { requestId }),
    delete: () => deployments.delete(key, { requestId }),
  };
  ledger.sent(requestId, "web", what, what === "declare" ? requestId : undefined);
  const response = requests[what]();
  void response.then((outcome) => outcome.ok && ledger.acknowledged(requestId, outcome.value));
  await acknowledged(response);
}

async function put(node: SimulatedNode, requestId: string): Promise<AcknowledgedWrite> {
  const sentAt = world.clock.now();
  await acknowledged(agentOf(node).documents.put({ ...key, content: requestId }, { requestId }));
  return { requestId, what: "put", sentAt, marker: requestId };
}

/** Returns the request IDs for which X6 fails. */
async function lostWrites(): Promise<readonly string[]> {
  await ledger.checkFinal(["web"]);
  return ledger.violations.flatMap((violation) => /^X6: (\S+)/.exec(violation)?.[1] ?? []);
}

/** Isolates the third node, until it has recovered the cohorts that it knows. */
async function partition(): Promise<void> {
  isolate(world, world.node(3));
  await world.run(10_000);
}

async function heal(): Promise<void> {
  world.net.healAll();
  await world.run(20_000);
}

/** Restores all disks to their state before `writes`. */
async function losing(writes: () => Promise<unknown>): Promise<void> {
  const images = world.nodes.map((node) => ({ node, image: node.disk.image() }));
  await writes();
  for (const node of world.nodes) world.powerOff(node);
  for (const { node, image } of images) node.disk.restore(image);
  for (const node of world.nodes) await world.startAgent(node);
  await world.run(10_000);
}

test.each(["declare", "scale", "restart"] as const)(
  "X6 detects a merge that replaces a %s without a conflict, although the log keeps it",
  async (what) => {
    await boot();
    await write(world.node(1), "r1", "declare");
    const { spec, templateHash, group } = defined(ledger.activeCohort("web"), "a cohort");
    await write(world.node(1), "r2", what);
    const members = world.live.flatMap((node) => agentOf(node).cohorts());
    const leader = defined(
      members.find(({ isLeader }) => isLeader),
      "a leader",
    );
    const from = {
      group: `${group.slice(0, -8)}00000001`,
      specVersion: 9,
      line: [{ group, specVersion: 8 }],
    };
    const declared = { spec, templateHash, isDeleted: false };
    await acknowledged(
      leader.change("met/1", { kind: "met", node: world.node(2).id, from, declared, held: [] }),
    );
    expect(await lostWrites()).toEqual(["r2"]);
    expect(ledger.violations).toHaveLength(1);
  },
);

test("X6 detects a deletion that is undone, unless that write is excused", async () => {
  await boot();
  await write(world.node(1), "r1", "declare");
  await losing(() => write(world.node(1), "r2", "delete"));
  expect(ledger.logs.holdersOf("r1")).toHaveLength(3);
  expect(ledger.logs.holdersOf("r2")).toEqual([]);
  expect(await lostWrites()).toEqual(["r2"]);
  ledger.violations.length = 0;
  ledger.excuse("r2");
  expect(await lostWrites()).toEqual([]);
});

test.each([
  ["muster events shows", true, []],
  ["no user can see", false, ["r2"]],
] as const)("X6 judges the loser of two creations by a conflict that %s", async (_text, isShown, lost) => {
  await boot();
  ledger.canTie = true;
  world.logListeners.length = 0;
  await partition();
  await write(world.node(1), "r1", "declare");
  await write(world.node(3), "r2", "declare");
  await heal();
  if (!isShown) ledger.contents.readEvents = async () => {};
  expect(await lostWrites()).toEqual([...lost]);
});

test.each([
  ["logs", true, []],
  ["does not log", false, ["r3"]],
] as const)(
  "X6 judges a change that lost to a deletion, which its agent %s",
  async (_text, isLogged, lost) => {
    await boot();
    await write(world.node(1), "r1", "declare");
    if (!isLogged) world.logListeners.length = 0;
    await partition();
    await write(world.node(1), "r2", "delete");
    await write(world.node(3), "r3", "scale");
    await heal();
    expect(await lostWrites()).toEqual([...lost]);
  },
);

test("a document's conflict excuses the discarded writes, and no other", async () => {
  await boot();
  const writes = [await put(world.node(1), "first")];
  await partition();
  writes.push(await put(world.node(3), "overwritten"), await put(world.node(3), "discarded"));
  writes.push(await put(world.node(1), "winner"));
  await heal();
  await losing(async () => writes.push(await put(world.node(1), "lost")));
  const final = ledger.activeCohort(documentCohortName("web"));
  expect(writes.flatMap((one) => ledger.contents.check(one, final) ?? [])).toEqual([
    expect.stringContaining("X6: lost (put)"),
  ]);
});
