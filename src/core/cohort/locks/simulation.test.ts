/**
 * Simulates successive leaders on one log, and clients with delayed and lost messages, on clocks that drift
 * by up to 10%. Consensus is faked: an entry commits late or is lost with its leader. `sim/storage/locks.test.ts`
 * uses real consensus.
 */
import { expect, test } from "bun:test";
import { seeds } from "../../../../test/rounds.ts";
import { leaseMs } from "../../../model/cohort/lease.ts";
import { lockBeatMs, locksMax, waitersMax, type Locks } from "../../../model/storage/lock.ts";
import { createRng } from "../../rng.ts";
import { applyLocks, type LocksChange } from "./apply-locks.ts";
import { LockManager } from "./lock-manager.ts";

const stepMs = 100;

/**
 * Runs one seed and returns how often a lock was acquired. Throws at the first violation. `slowest` is the
 * rate of the slowest clock.
 */
function play(seed: number, slowest: number): number {
  const rng = createRng(seed);
  const rate = (): number => [slowest, 1, 1.1][rng.int(3)] ?? 1;
  const elect = () => ({ desk: new LockManager(), rate: rate() });
  const readers = Array.from({ length: 4 }, (_, at) => ({
    ...{ id: `${at}`, rate: rate(), until: 0, fence: 0, asksAt: 0 },
  }));
  let leader = elect();
  let state = { locks: undefined as Locks | undefined, epoch: 1, status: "active" };
  let older = state.locks;
  let open: LocksChange | undefined;
  let due: { readonly at: number; readonly act: () => void }[] = [];
  let [time, newest, holdings] = [0, 0, 0];
  const view = () => ({ now: time * leader.rate, state });
  const send = (act: () => void): void => {
    if (rng.int(10) > 0) due.push({ at: time + (rng.int(10) === 0 ? rng.int(15_000) : 0), act });
  };
  const commit = (): void => {
    if (open !== undefined)
      state = { ...state, locks: applyLocks(state.locks, open, { ...state, atMs: time }) };
    open = undefined;
  };
  const ask = (reader: (typeof readers)[number]): void => {
    const { id } = reader;
    const until = time + leaseMs / reader.rate;
    // The client is occasionally partitioned.
    reader.asksAt = time + (rng.int(8) === 0 ? rng.int(25_000) : lockBeatMs);
    send(() => {
      const response = leader.desk.claim(view(), { lock: "a", id, by: id });
      send(() => {
        if (reader.id !== id || response.kind !== "held" || until <= Math.max(time, reader.until)) return;
        if (response.fence < newest) throw new Error(`seed ${seed}: a fence went back at ${time}`);
        if (response.fence > newest) holdings += 1;
        [reader.until, reader.fence, newest] = [until, response.fence, response.fence];
      });
    });
  };
  for (; time < 180_000; time += stepMs) {
    if (rng.int(3) === 0) commit();
    if (rng.int(200) === 0) older = state.locks;
    if (rng.int(300) === 0) {
      if (rng.int(2) === 0) commit();
      [leader, open] = [elect(), undefined];
      // Simulate a recovery from an older copy, or a store that was deleted and created again.
      if (rng.int(3) === 0)
        state = { ...state, epoch: state.epoch + 1, locks: rng.int(2) === 0 ? older : undefined };
    }
    for (const reader of readers) {
      if (time >= reader.asksAt) ask(reader);
      if (rng.int(150) > 0) continue;
      const leaving = rng.int(2) === 0 ? { id: reader.id } : { fence: reader.fence };
      Object.assign(reader, { id: `${reader.id}+`, until: 0, fence: 0 });
      send(() => leader.desk.leave(view(), { lock: "a", ...leaving }));
    }
    const arrived = due.filter(({ at }) => at <= time);
    due = due.filter(({ at }) => at > time);
    for (const { act } of arrived) act();
    open = leader.desk.advance(view(), open !== undefined) ?? open;
    if (readers.filter(({ until }) => until > time).length > 1)
      throw new Error(`seed ${seed}: two holders at ${time}`);
  }
  return holdings;
}

test("a lock never has two holders, and its fencing tokens increase", () => {
  const all = seeds(300, 10_000);
  const holdings = all.reduce((sum, seed) => sum + play(seed, 0.9), 0);
  console.log(`${all.length} seeds: ${holdings} holdings`);
  expect(holdings).toBeGreaterThan(all.length * 3);
});

test("the simulation detects two holders if a clock runs at half speed", () => {
  expect(() => Array.from({ length: 300 }, (_, seed) => play(seed + 1, 0.5))).toThrow("two holders");
});

test("locks and waiters are bounded, and a waiter keeps its position", () => {
  const view = { now: 0, state: { locks: undefined, epoch: 1, status: "active" } };
  const controller = new LockManager();
  const claim = (lock: number, id: number) =>
    controller.claim(view, { lock: `${lock}`, id: `${id}`, by: "ann" });
  for (let id = 0; id < locksMax; id++) claim(id, id);
  expect(claim(locksMax, -1)).toEqual({ kind: "full", of: "locks" });
  for (let id = locksMax; id < waitersMax; id++) claim(0, id);
  expect(claim(0, -1)).toEqual({ kind: "full", of: "waiters" });
  expect(claim(0, 0)).toEqual({ kind: "waiting" });
  expect(controller.advance(view, false)?.taken[0]?.id).toBe("0");
});
