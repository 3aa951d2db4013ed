import { expect, test } from "bun:test";
import type { PendingAck } from "../../core/endpoints/protocol.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { EndpointListeners } from "./endpoint-listeners.ts";

const web = "d".repeat(32);
const debtOf = (index: number): PendingAck => ({ to: "a".repeat(32), group: `${web}.1.00000000`, index });

function rig() {
  const taken: number[] = [];
  const warnings: string[] = [];
  const timers: (() => void)[] = [];
  const logger: Logger = {
    error: () => {},
    warn: (message) => void warnings.push(message),
    info: () => {},
    debug: () => {},
    child: () => logger,
  };
  const clock: Clock = {
    now: () => 0,
    wallMs: () => 0,
    at: (_when, callback) => {
      timers.push(callback);
      return () => {};
    },
  };
  const takers = new EndpointListeners({
    ...{ clock, logger },
    current: (deployment) => ({ deployment, endpoints: undefined, isFresh: true }),
    taken: ({ index }) => void taken.push(index),
  });
  const passed = async (): Promise<void> => {
    for (let turns = 0; turns < 20; turns++) await Promise.resolve();
  };
  return { takers, taken, warnings, timers, passed };
}

test("a change is acked after all listeners finish, and changes in the meantime are coalesced", async () => {
  const { takers, taken, passed } = rig();
  const waiting: (() => void)[] = [];
  takers.listen(async () => new Promise((resolve) => waiting.push(resolve)));
  let calls = 0;
  const stop = takers.listen(() => void (calls += 1));
  takers.changed(web, [debtOf(1)]);
  takers.changed(web, [debtOf(2)]);
  takers.changed(web, []);
  takers.changed(web, [debtOf(3)]);
  await passed();
  expect([taken, waiting.length, calls]).toEqual([[], 1, 1]);
  waiting[0]?.();
  await passed();
  expect([taken, waiting.length, calls]).toEqual([[1], 2, 2]);
  stop();
  waiting[1]?.();
  await passed();
  expect([taken, waiting.length, calls]).toEqual([[1, 2, 3], 2, 2]);
});

test("a change is acked immediately if all listeners are synchronous", () => {
  const { takers, taken } = rig();
  takers.listen(() => {});
  takers.changed(web, [debtOf(1)]);
  expect(taken).toEqual([1]);
});

test("a listener that throws or hangs is logged and does not block the ack forever", async () => {
  const { takers, taken, warnings, timers, passed } = rig();
  const stop = takers.listen(() => {
    throw new Error("no such table");
  });
  takers.changed(web, [debtOf(1)]);
  await passed();
  expect([taken, warnings.length]).toEqual([[1], 1]);
  stop();
  takers.listen(async () => new Promise(() => {}));
  takers.changed(web, [debtOf(2)]);
  await passed();
  expect(taken).toEqual([1]);
  timers.at(-1)?.();
  await passed();
  expect([taken, warnings.length]).toEqual([[1, 2], 2]);
});
