/** Tests that X6 fails for each way to lose a write silently, and only then. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import {
  acknowledged,
  boot,
  heal,
  ledger,
  lostDocumentWrites,
  lostWrites,
  partition,
  put,
  write,
} from "../cohorts/ledger-harness.ts";
import { takeUsedExemptions } from "./exemptions.ts";
import { agentOf, closeWorld, world } from "../storage/harness.ts";

afterEach(closeWorld);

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

test("X6 detects a deletion that is undone, unless a restore has lost it", async () => {
  await boot();
  await write(world.node(1), "r1", "declare");
  await losing(() => write(world.node(1), "r2", "delete"));
  expect(ledger.logs.holdersOf("r1")).toHaveLength(3);
  expect(ledger.logs.holdersOf("r2")).toEqual([]);
  expect(await lostWrites()).toEqual(["r2"]);
  ledger.violations.length = 0;
  ledger.markRestored("r2");
  expect(await lostWrites()).toEqual([]);
});

test.each([
  ["muster events shows", true],
  ["no user can see", false],
] as const)("X6 judges the loser of two creations by a conflict that %s", async (_text, isShown) => {
  await boot();
  ledger.canTie = true;
  world.logListeners.length = 0;
  await partition();
  await write(world.node(1), "r1", "declare");
  await write(world.node(3), "r2", "declare");
  await heal();
  if (!isShown) ledger.contents.readEvents = async () => {};
  expect(await lostWrites()).toEqual(isShown ? [] : ["r2"]);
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
    takeUsedExemptions();
    expect(await lostWrites()).toEqual([...lost]);
    expect(takeUsedExemptions()).toEqual([]);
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
  expect(lostDocumentWrites(writes)).toEqual(["lost"]);
});
