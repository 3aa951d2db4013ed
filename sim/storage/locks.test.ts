/**
 * Locks and stores under partitions and node failures. No lock has two holders, and no acknowledged value is
 * lost.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { leaseMs, leaseWaitMs } from "../../src/model/cohort/lease.ts";
import { lockConfirmMs } from "../../src/model/storage/lock.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { StoreChecker } from "../checkers/stores.ts";
import { storeStorm } from "../workloads/stores.ts";
import { lanLink, World } from "../world/world.ts";

test("a store's lock and counter stay consistent in storms", async () => {
  const totals = { fleets: 0, holdings: 0, writes: 0, fenced: 0 };
  for (const seed of seeds(1, 64)) {
    const { problems, holdings, writes, fenced } = await storeStorm(seed);
    expect(problems, `SEED=${seed}`).toEqual([]);
    totals.fleets += 1;
    totals.holdings += holdings;
    totals.writes += writes;
    totals.fenced += fenced;
  }
  console.log(JSON.stringify(totals));
  expect(totals.fenced).toBeGreaterThan(0);
});

test("the checker finds two lock holders when a clock runs at a fifth of the normal speed", async () => {
  // The seed that shows the fault changes with the messages that agents send, so the search begins at the last known one.
  const knownSeed = 30;
  let problems = "";
  for (let seed = knownSeed; seed < knownSeed + 100; seed++) {
    problems = (await storeStorm(seed, 0.2)).problems.join();
    if (!problems.includes("two lock holders")) continue;
    if (seed !== knownSeed) console.log(`set knownSeed to ${seed} to skip ${seed - knownSeed} storms`);
    break;
  }
  expect(problems).toContain("two lock holders");
});

test("the checker detects a lost write, a write that counted twice, and a write by a former lock holder", () => {
  const checker = new StoreChecker();
  checker.counted(1);
  checker.read(0, checker.greatest);
  checker.counted(1);
  checker.fenced(8, 1);
  checker.fenced(7, 2);
  expect(checker.violations).toHaveLength(3);
});

test("waiters cause no writes and get the lock in order without delay, and deleting the store shortens no lease", async () => {
  const world = new World({ seed: 3, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const store = { namespace: "default", name: "tally" };
  const agentOf = (index: number) => defined(world.node(index).agent, "an agent");
  const reader = async (index: number) => {
    const own = { reading: new AbortController(), fence: 0 };
    const request = { lock: "a", by: `n${index}`, keep: false, signal: own.reading.signal };
    const asked = await world.settle(agentOf(index).stores.lock(store, request), 5_000);
    if (asked?.ok !== true) throw new Error(JSON.stringify(asked));
    const read = async (): Promise<void> => {
      for await (const line of asked.value) own.fence = line.held ? line.fence : 0;
    };
    // Deleting the store may end the stream with an error.
    read().catch(() => (own.fence = 0));
    await world.run(100);
    return own;
  };
  try {
    await world.boot();
    for (const node of world.live) node.skewMs = 365 * 86_400_000;
    const [first, second, third] = [await reader(1), await reader(2), await reader(3)];
    const index = () => defined(agentOf(1).cohorts()[0]?.state, "the store").index;
    await world.run(5_000);
    const before = index();
    await world.run(30_000);
    expect(index()).toBe(before);

    first.reading.abort();
    await world.until(() => second.fence > 0, 200, 1);
    expect([second.fence, third.fence]).toEqual([first.fence + 1, 0]);

    // The heir's fence must grow although the clocks are corrected.
    for (const node of world.live) node.skewMs = 0;
    await world.settle(agentOf(1).stores.delete(store, { requestId: "d" }), 5_000);
    const deletedAt = world.clock.now();
    const heir = await reader(1);
    expect(await world.until(() => heir.fence > 0, 30_000)).toBe(true);
    expect(world.clock.now() - deletedAt).toBeGreaterThan(leaseMs);
    expect(heir.fence).toBeGreaterThan(first.fence + 1);
    expect([second.fence, third.fence]).toEqual([0, 0]);
  } finally {
    await world.close();
  }
});

test("a holder that stops confirming loses the lock after its lease, and a reader that never confirms keeps it", async () => {
  const world = new World({ seed: 3, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const store = { namespace: "default", name: "tally" };
  const storesOf = (index: number) => defined(world.node(index).agent, "an agent").stores;
  const reader = async (index: number, confirm: boolean) => {
    const own = { fence: 0, until: 0, holder: "", isEnded: false };
    const request = {
      lock: "a",
      by: `n${index}`,
      keep: false,
      confirm,
      signal: new AbortController().signal,
    };
    const openedAt = world.clock.now();
    const asked = await world.settle(storesOf(index).lock(store, request), 5_000);
    if (asked?.ok !== true) throw new Error(JSON.stringify(asked));
    const read = async (): Promise<void> => {
      for await (const line of asked.value) {
        own.fence = line.held ? line.fence : 0;
        if (line.held) [own.until, own.holder] = [openedAt + line.afterMs + line.forMs, line.holder ?? ""];
      }
    };
    void read().then(
      () => (own.isEnded = true),
      () => {},
    );
    await world.run(100);
    return own;
  };
  try {
    await world.boot();
    const [first, second] = [await reader(1, true), await reader(2, false)];
    const waiter = await reader(3, true);
    const confirm = (lock: string, holder = first.holder) =>
      world.settle(storesOf(3).confirmLock(store, lock, holder), 5_000);
    // A late confirmation within the lease counts too.
    for (const waitMs of [2_000, 9_000, 2_000, 5_000, 5_000, 5_000]) {
      await world.run(waitMs);
      expect(await confirm("a")).toEqual({ ok: true, value: {} });
    }
    expect([first.fence > 0, second.fence]).toEqual([true, 0]);
    expect(await confirm("b")).toMatchObject({ error: { code: "not-found" } });
    expect(await confirm("a", `${"0".repeat(24)}.${"0".repeat(32)}`)).toMatchObject({
      error: { code: "unreachable" },
    });

    expect(await world.until(() => second.fence > 0, lockConfirmMs + leaseWaitMs)).toBe(true);
    expect(world.clock.now()).toBeGreaterThan(first.until);
    expect([first.fence, first.isEnded, second.holder]).toEqual([0, true, ""]);
    await world.run(60_000);
    expect([second.fence > 0, waiter.fence, waiter.isEnded]).toEqual([true, 0, false]);
  } finally {
    await world.close();
  }
});
