import { expect, test } from "bun:test";
import type { Clock } from "../../ports/clock.ts";
import { withTimeout } from "./with-timeout.ts";

class HandClock implements Clock {
  readonly waiting = new Set<() => void>();
  nowMs = 0;
  now = () => this.nowMs;
  wallMs = () => 0;
  at(_when: number, callback: () => void): () => void {
    this.waiting.add(callback);
    return () => void this.waiting.delete(callback);
  }
}

test("a result or error before the timeout is passed on, and the timer is cancelled", async () => {
  const clock = new HandClock();
  const late = () => new Error("late");
  expect(await withTimeout(clock, 10, Promise.resolve(7), late)).toBe(7);
  await expect(withTimeout(clock, 10, Promise.reject(new Error("refused")), late)).rejects.toThrow("refused");
  expect(clock.waiting.size).toBe(0);
});

test("a result that arrived while the process was paused is accepted, although the timer fires first", async () => {
  const clock = new HandClock();
  const { promise, resolve } = Promise.withResolvers<number>();
  const response = withTimeout(clock, 10, promise, () => new Error("late"));
  clock.nowMs = 60_000;
  for (const fire of [...clock.waiting]) fire();
  resolve(7);
  expect(await response).toBe(7);
});

test("the call rejects if there is no result before the timeout", async () => {
  const clock = new HandClock();
  const response = withTimeout(clock, 10, new Promise(() => undefined), () => new Error("late"));
  for (const fire of clock.waiting) fire();
  await expect(response).rejects.toThrow("late");
});
