import { expect, test } from "bun:test";
import { JoinRateLimit } from "./join-rate-limit.ts";

test("ten joins per second are admitted, and the rest wait in FIFO order unless they disconnect", async () => {
  const limit = new JoinRateLimit<number>();
  const entered: number[] = [];
  const enter = (guest: number): Promise<number> => limit.enter(guest).then(() => entered.push(guest));
  const guests = Array.from({ length: 13 }, (_, guest) => enter(guest));
  await Promise.all(guests.slice(0, 10));
  expect(entered).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  limit.leave(11);
  await Promise.all([guests[10], guests[12]]);
  expect(entered.slice(10)).toEqual([10, 12]);
  limit.close();
});
