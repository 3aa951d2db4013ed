/** Verification of the history's hash chain in a fleet. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { Checkpoint } from "../../src/model/history/chain.ts";
import type { Verification } from "../../src/model/history/verification.ts";
import { HistoryChecker } from "../checkers/history.ts";
import { deploy, keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

async function verify(against?: Checkpoint): Promise<Verification> {
  await world.run(3_000);
  return resultOf(agent().deployments.verifyEvents(keyOf("web"), against));
}

const checkpoint = async (): Promise<Checkpoint> => defined((await verify()).head, "an intact history");

/** Restarts the agent, and meanwhile replaces text of equal length in its snapshots and logs. */
async function restartWith(node: SimulatedNode, edits: Readonly<Record<string, string>>): Promise<void> {
  world.killAgent(node);
  for (const rows of [node.disk.records.get("snapshots"), ...node.disk.logs.values()])
    for (const bytes of rows?.values() ?? [])
      for (const [from, to] of Object.entries(edits))
        bytes.set(Buffer.from(Buffer.from(bytes).toString("latin1").replaceAll(from, to), "latin1"));
  await world.startAgent(node);
}

test.each([
  ["snapshot", "founded with 1", "founded with 7", "event 1 on n3 does not match its hash"],
  ["log", "best of", "rest of", "on n3 differs from the event on n1, n2"],
])(
  "a byte edited in a stopped voter's %s is reported with the node and the event",
  async (_where, from, to, message) => {
    await bootWorld({ seed: 1, nodes: 3 });
    for (const replicas of [1, 2]) await deploy("web", replicas);
    expect(await verify(await checkpoint())).toMatchObject({
      verdict: "intact",
      nodes: ["n1", "n2", "n3"],
      findings: [],
    });
    await restartWith(world.node(3), { [from]: to });
    const { verdict, head, findings } = await verify();
    expect([verdict, head, findings.length]).toEqual(["damaged", undefined, 1]);
    expect(findings[0]?.message).toContain(message);
    expect(new HistoryChecker(world).finish()[0]).toContain(message);
  },
);

test("only a kept checkpoint reveals an edit in every copy of the log", async () => {
  await bootWorld({ seed: 2, nodes: 1 });
  for (const replicas of [1, 2]) await deploy("web", replicas);
  const kept = await checkpoint();
  await restartWith(world.node(1), { "best of": "rest of" });
  expect([(await verify()).verdict, (await verify(kept)).verdict]).toEqual(["intact", "damaged"]);
});

test("a silent voter leaves the history unverified, and a recovery continues the chain", async () => {
  await bootWorld({ seed: 3, nodes: 3, recoverAfterMs: 3_000 });
  await deploy("web", 3);
  const kept = await checkpoint();
  world.destroy(world.node(3));
  expect(await verify()).toMatchObject({ verdict: "unverified", findings: [{ nodeName: "n3" }] });
  world.destroy(world.node(2));
  await world.run(30_000);
  expect(await verify(kept)).toMatchObject({ verdict: "intact", nodes: ["n1"], findings: [] });
});

test("two lineages that both continued are a fork, and the loser's checkpoint is no damage", async () => {
  await bootWorld({ seed: 4, nodes: 3, recoverAfterMs: 3_000 });
  await deploy("web", 3);
  await checkpoint();
  for (const index of [2, 3]) world.net.cut(world.node(1).id, world.node(index).id);
  await world.run(30_000);
  const kept = await checkpoint();
  world.net.healAll();
  await world.run(40_000);
  const { verdict, findings } = await verify();
  expect(verdict).toBe("intact");
  expect(findings[0]?.message).toMatch(/^the lineages 1\.\w+ and 2\.\w+ continued separately/);
  expect((await verify(kept)).verdict).toBe("unverified");
});

test("a recovery from the cohort record starts a new chain", async () => {
  await bootWorld({ seed: 5, nodes: 6, recoverAfterMs: 3_000 });
  await deploy("web", 1);
  const { nodes, head } = await verify();
  for (const node of world.live) if (nodes.includes(node.name)) world.destroy(node);
  await world.run(40_000);
  expect(await verify()).toMatchObject({ verdict: "intact", findings: [{ kind: "new-chain" }] });
  expect((await verify(head)).verdict).toBe("unverified");
});

test("the leader starts a chain for a history that was stored without hashes", async () => {
  await bootWorld({ seed: 6, nodes: 1 });
  await deploy("web", 1);
  // The node drops the renamed fields, which leaves a stored state without hashes.
  await restartWith(world.node(1), { hash: "none", chain: "other" });
  expect(await verify()).toMatchObject({ verdict: "intact", findings: [] });
});
