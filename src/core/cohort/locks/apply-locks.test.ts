import { expect, test } from "bun:test";
import { applyLocks, type LocksChange } from "./apply-locks.ts";

const change: LocksChange = { kind: "locks", freed: [], taken: [{ lock: "a", id: "1", by: "ann" }] };
const [todayMs, in2090Ms] = [Date.UTC(2027, 0), Date.UTC(2090, 0)];

const firstFence = (epoch: number, atMs: number): number =>
  applyLocks(undefined, { ...change, fencesByEpoch: true }, { epoch, atMs }).fence;

test("an entry without `fencesByEpoch` takes its fence from the clock, and a flagged entry exceeds that fence in 1970", () => {
  const { fence } = applyLocks(undefined, change, { epoch: 1, atMs: in2090Ms });
  expect(fence).toBe(in2090Ms * 1_000 + 1);
  expect(firstFence(2, 0)).toBeGreaterThan(fence);
});

test.each([1, 1_199_999])("the fences after epoch %d are higher, whatever the clocks show", (epoch) => {
  expect(firstFence(epoch + 1, 0)).toBeGreaterThan(firstFence(epoch, in2090Ms) + 999_999_999);
  expect(Number.isSafeInteger(firstFence(10 * epoch, in2090Ms) + 1e9)).toBe(true);
});

test("a second restore of one backup starts at a higher fence", () => {
  expect(firstFence(2, todayMs + 60_000)).toBeGreaterThan(firstFence(2, todayMs) + 59);
});
