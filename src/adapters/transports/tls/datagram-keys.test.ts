import { expect, test } from "bun:test";
import { DatagramKeys, opensUntilMs, sealsAfterMs } from "./datagram-keys.ts";

const first = new Uint8Array(32).fill(1);
const second = new Uint8Array(32).fill(2);
const member = (letter: string, fleetKey = first): DatagramKeys =>
  new DatagramKeys({ sender: letter.repeat(32), bootMs: 1_000, fleetKey });
const payload = new Uint8Array([7]);

test("two members open each other's datagrams throughout a staggered key rotation", () => {
  for (const lateMs of [0, 10, sealsAfterMs / 2, sealsAfterMs - 1]) {
    const [anna, bert] = [member("a"), member("b")];
    const received: boolean[] = [];
    for (let now = 0; now < 30_000; now += 100) {
      if (now === 1_000) anna.change(second, now);
      if (now === 1_000 + Math.ceil(lateMs / 100) * 100) bert.change(second, now);
      received.push(bert.open(anna.seal("payload", payload, now), now) !== undefined);
      received.push(anna.open(bert.seal("payload", payload, now), now) !== undefined);
    }
    expect(received).not.toContain(false);
  }
});

test("datagrams sealed with the old key are rejected after the grace period", () => {
  const [anna, thief] = [member("a"), member("c")];
  anna.change(second, 0);
  expect(anna.open(thief.seal("payload", payload, 0), opensUntilMs - 1)).toBeDefined();
  expect(anna.open(thief.seal("payload", payload, 0), opensUntilMs)).toBeUndefined();
  expect(thief.open(anna.seal("payload", payload, sealsAfterMs), sealsAfterMs)).toBeUndefined();
});
