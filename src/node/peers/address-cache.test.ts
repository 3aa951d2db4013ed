import { expect, test } from "bun:test";
import type { PeerAddress } from "../../ports/transport.ts";
import { AddressCache } from "./address-cache.ts";

const peer: PeerAddress = { id: "a", addresses: ["10.0.0.1:7440"] };

function setUp() {
  const state = { now: 0, lookups: 0, isForgotten: false, sent: [] as number[], failed: [] as string[] };
  const cache = new AddressCache({
    clock: { now: () => state.now, wallMs: () => 0, at: () => () => {} },
    keyring: { isForgotten: () => state.isForgotten },
    locate: async () => (state.lookups += 1),
    callFailed: (id) => state.failed.push(id),
  });
  const post = (number: number, bytes = 1, inView?: PeerAddress) =>
    cache.post(peer.id, inView, bytes, () => state.sent.push(number));
  return { state, cache, post, lookupEnded: () => new Promise((resolve) => void setImmediate(resolve)) };
}

test("posts wait for one lookup, and the first 256 are sent in order", async () => {
  const { state, cache, post, lookupEnded } = setUp();
  const numbers = Array.from({ length: 300 }, (_, index) => index);
  for (const number of numbers) post(number);
  cache.set(peer.id, peer);
  await lookupEnded();
  expect(state).toMatchObject({ lookups: 1, sent: numbers.slice(0, 256) });
});

test("queued posts stay ahead of a post to a member that enters the view, and hold at most 16 MiB", () => {
  const { state, post } = setUp();
  post(1, 10e6);
  post(2, 10e6);
  post(3, 1, peer);
  expect(state.sent).toEqual([1, 3]);
});

test("posts to an ID that was not found start no lookup for half a second", async () => {
  const { state, post, lookupEnded } = setUp();
  for (const now of [0, 499, 500]) {
    state.now = now;
    post(now);
    await lookupEnded();
  }
  expect(state).toMatchObject({ lookups: 2, sent: [] });
});

test("an address is dropped after a failed call, with age, from a full cache, and for a forgotten node", () => {
  const { state, cache } = setUp();
  for (const drop of [
    () => cache.callFailed(peer.id),
    () => (state.now += 30_000),
    () => Array.from({ length: 4_096 }, (_, index) => cache.set(String(index), peer)),
    () => (state.isForgotten = true),
  ]) {
    cache.set(peer.id, peer);
    expect(cache.get(peer.id)).toEqual(peer);
    drop();
    expect(cache.get(peer.id)).toBeUndefined();
  }
  expect(state.failed).toEqual([peer.id]);
});
