/** Snapshots of replicated volumes while a user changes the deployment. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { isFinished, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import { converge } from "./convergence.ts";
import { Fleet } from "./fleet.ts";
import { includes } from "./transactions.ts";
import { key, User } from "./user.ts";

async function start(fleet: Fleet): Promise<User> {
  const user = new User(fleet, true);
  await fleet.world.boot();
  await user.declare();
  await converge(fleet);
  for (const { disks } of fleet.world.nodes) disks.snapshotMs = 5_000;
  return user;
}

/** Returns the finished operation. A snapshot that succeeds must be intact, and have every earlier commit. */
async function snapshotDuring(
  fleet: Fleet,
  user: User,
  act: () => Promise<unknown>,
): Promise<SnapshotOperation> {
  const { transactions } = fleet.checker;
  const { image } = defined(fleet.copyOn(fleet.pick(fleet.intactHolders(0)), 0), "a current copy");
  const before = transactions.recover((volume, file) => image.read(`${volume}.0/${file}`));
  let last: SnapshotOperation | undefined;
  const operation = (): SnapshotOperation => defined(last, "the operation");
  await user.request(async ({ snapshots }) => (last = await snapshots.take({ of: key }, {})));
  await fleet.run(500);
  await act();
  while (!isFinished(operation()))
    expect(await user.request(async ({ snapshots }) => (last = await snapshots.operation(operation())))).toBe(
      true,
    );
  const [stored] = fleet.world.nodes.flatMap(({ volumes }) => volumes.snapshots.get(operation().id) ?? []);
  if (operation().stage === "failed") expect(stored).toBeUndefined();
  else {
    const head = transactions.recover((volume, file) => stored?.volumes.get(volume)?.get(file) ?? "");
    expect(before?.id).toBeGreaterThan(0);
    expect(head && before && includes(head, before)).toBe(true);
  }
  expect([...fleet.checker.violations, ...fleet.world.failures]).toEqual([]);
  return operation();
}

test("a snapshot outlasts a resync, a verification and growth", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const user = await start(fleet);
  const resync = async (): Promise<void> => fleet.pick(fleet.secondaries).disks.killDaemons();
  for (const act of [resync, user.actions.verify, user.actions.grow])
    expect(await snapshotDuring(fleet, user, act)).toMatchObject({ stage: "done" });
});

test("a stop or a start fails a snapshot with a conflict, and a stopped deployment gives a snapshot", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const user = await start(fleet);
  const stop = () => user.request(({ deployments }, requestId) => deployments.scale(key, 0, { requestId }));
  const conflict = {
    problem: { code: "conflict", message: expect.stringContaining("snapshot of default/db") },
  };
  expect(await snapshotDuring(fleet, user, stop)).toMatchObject(conflict);
  expect(await snapshotDuring(fleet, user, async () => {})).toMatchObject({ stage: "done" });
  expect(await snapshotDuring(fleet, user, () => user.declare())).toMatchObject(conflict);
  expect(fleet.primaries).toHaveLength(1);
});
