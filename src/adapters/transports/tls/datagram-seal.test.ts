import { expect, setSystemTime, test } from "bun:test";
import { datagramBytesMax } from "../../../ports/transport.ts";
import { DatagramOpener, DatagramSealer, sealBytes } from "./datagram-seal.ts";

const fleetKey = new Uint8Array(32).fill(7);
const sender = "ab".repeat(16);
const sealer = (bootMs: number): DatagramSealer => new DatagramSealer({ sender, fleetKey, bootMs });
const opener = (): DatagramOpener => new DatagramOpener({ fleetKey });
const payload = new Uint8Array([1, 2, 3]);

test("a sealed datagram opens to its payload, and the largest fits an MTU of 1280", () => {
  const sealed = sealer(1_000).seal("knock", payload);
  expect(opener().open(sealed, 0)).toEqual({ sender, kind: "knock", payload });
  expect(sealed.byteLength).toBe(payload.byteLength + sealBytes);
  // IPv6 and UDP headers take 48 of 1,280 bytes.
  expect(sealBytes + datagramBytesMax).toBeLessThanOrEqual(1_232);
});

const nonceOf = (from: DatagramSealer): bigint =>
  BigInt(`0x${from.seal("payload", payload).subarray(18, 30).toHex()}`);

test("nonces count up from a random start, which is new after a restart and after a resumed snapshot", () => {
  const one = sealer(1_000);
  const first = nonceOf(one);
  expect([nonceOf(one), nonceOf(one)]).toEqual([first + 1n, first + 2n]);
  setSystemTime(Date.now() + 60_000);
  const resumed = nonceOf(one);
  setSystemTime();
  expect(new Set([first, resumed, nonceOf(sealer(1_000))].map((nonce) => nonce >> 32n)).size).toBe(3);
});

test("a modified or truncated datagram is rejected", () => {
  const sealed = sealer(1_000).seal("payload", payload);
  for (let at = 0; at < sealed.byteLength; at++)
    for (const bit of [1, 128]) {
      const changed = sealed.slice();
      changed[at] = (changed[at] ?? 0) ^ bit;
      expect(opener().open(changed, 0)).toBeUndefined();
    }
  for (let size = 0; size < sealed.byteLength; size++)
    expect(opener().open(sealed.subarray(0, size), 0)).toBeUndefined();
});

test("a flood from unknown senders blocks no known sender, and a new one for at most a second", () => {
  const to = opener();
  const known = sealer(1_000);
  const late = new DatagramSealer({ sender: "cd".repeat(16), fleetKey, bootMs: 1_000 });
  expect(to.open(known.seal("payload", payload), 5_000)).toBeDefined();
  const stranger = new DatagramSealer({
    sender: "ef".repeat(16),
    fleetKey: new Uint8Array(32),
    bootMs: 1_000,
  }).seal("payload", payload);
  for (let count = 0; count < 2_000; count += 1) expect(to.open(stranger, 5_500)).toBeUndefined();
  expect(to.open(known.seal("payload", payload), 5_900)).toBeDefined();
  expect(to.open(late.seal("payload", payload), 5_900)).toBeUndefined();
  expect(to.open(late.seal("payload", payload), 6_500)).toBeDefined();
});

test("replays are rejected, and reordering is accepted only within the window", () => {
  const from = sealer(1_000);
  const sealed = Array.from({ length: 200 }, () => from.seal("payload", payload));
  const to = opener();
  const opens = (at: number): boolean => to.open(sealed[at] ?? new Uint8Array(), 0) !== undefined;
  expect([opens(0), opens(2), opens(1), opens(1), opens(0), opens(2)]).toEqual([
    true,
    true,
    true,
    false,
    false,
    false,
  ]);
  expect([opens(100), opens(37), opens(37), opens(36), opens(99), opens(99)]).toEqual([
    true,
    true,
    false,
    false,
    true,
    false,
  ]);
  expect([opens(199), opens(100), opens(198)]).toEqual([true, false, true]);
});

test("a restart resets the sequence, and an older boot time is accepted only after a long silence", () => {
  const to = opener();
  const before = sealer(1_000);
  const old = before.seal("payload", payload);
  expect(to.open(before.seal("payload", payload), 0)).toBeDefined();
  expect(to.open(sealer(2_000).seal("payload", payload), 5)).toBeDefined();
  expect(to.open(old, 10)).toBeUndefined();
  expect(to.open(sealer(1_500).seal("payload", payload), 9_000)).toBeUndefined();
  // The sender's clock was set back. This is accepted after ten seconds of silence.
  expect(to.open(sealer(1_500).seal("payload", payload), 10_100)).toBeDefined();
});
