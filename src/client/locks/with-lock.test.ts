import { expect, test } from "bun:test";
import { waitFor } from "../../../test/wait-for.ts";
import type { LockLine } from "../../model/storage/lock.ts";
import { LockLost, withLock, type HeldLock, type LockSource } from "./with-lock.ts";

const target = { store: { namespace: "shop", name: "web" }, lock: "leader" };
const held = (fence: number, afterMs: number): LockLine => ({ held: true, fence, forMs: 10_000, afterMs });

/**
 * Returns a fake agent. Each request gets the next script: lines, each with the client's time at which it is
 * read.
 */
function agent(...scripts: (readonly (readonly [atMs: number, line: LockLine])[])[]) {
  let time = 0;
  const released: number[] = [];
  const leases: number[] = [];
  const source: LockSource = {
    async *lock(_store, _lock, signal) {
      for (const [atMs, line] of scripts.shift() ?? []) {
        time = atMs;
        yield line;
      }
      if (!signal.aborted) await aborted({ signal });
    },
    confirmLock: async () => {},
    unlock: async (_store, { fence }) => released.push(fence),
  };
  const { signal } = new AbortController();
  const options = { signal, now: () => time, onLease: (until: number) => void leases.push(until) };
  const run = <T>(work: (lock: HeldLock) => Promise<T>) => withLock(source, target, options, work);
  return { run, released, leases, setTime: (to: number) => (time = to) };
}

function aborted({ signal }: { readonly signal: AbortSignal }): Promise<unknown> {
  return new Promise((resolve) => signal.addEventListener("abort", resolve));
}

test("the work does not start if the first lease has expired on arrival", async () => {
  const { run, released } = agent([[20_000, held(1, 0)]], [[20_000, held(2, 0)]]);
  expect(await run(async ({ fence }) => fence)).toBe(2);
  expect(released).toEqual([1, 2]);
});

test("a late renewal counts from when the agent sent it, and missing renewals abort the work before expiry", async () => {
  const { run, leases, setTime } = agent([
    [0, held(1, 0)],
    [7_000, held(1, 2_000)],
  ]);
  const ended = run(async (lock) => {
    await waitFor("the lease is renewed", () => leases.length >= 2);
    setTime(10_020);
    return aborted(lock);
  });
  expect(await ended.catch((error: unknown) => error)).toBeInstanceOf(LockLost);
  expect(leases).toEqual([10_000, 12_020]);
});

test("a holder confirms a renewal, and retries a confirmation that fails", async () => {
  const confirmed: string[] = [];
  const source: LockSource = {
    async *lock(_store, _lock, signal) {
      yield { held: true, fence: 1, forMs: 10_000, afterMs: 0, holder: "id" };
      yield { held: true, fence: 1, forMs: 10_000, afterMs: 0, holder: "id" };
      await aborted({ signal });
    },
    async confirmLock(_store, _lock, holder) {
      if (confirmed.push(holder) === 1) throw new Error("another agent does not know the route");
    },
    unlock: async () => {},
  };
  const options = { signal: new AbortController().signal, now: () => 0 };
  await withLock(source, target, options, () =>
    waitFor("two confirmations have arrived", () => confirmed.length >= 2),
  );
  expect(new Set(confirmed)).toEqual(new Set(["id"]));
});

test("a different fencing token means that the lock is lost", async () => {
  const { run } = agent([
    [0, held(1, 0)],
    [1, held(2, 1)],
  ]);
  expect(await run(aborted).catch((error: unknown) => error)).toBeInstanceOf(LockLost);
});
