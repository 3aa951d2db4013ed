import { expect, test } from "bun:test";
import { storeBytesMax, storeKeysMax, valueBytesMax, writeBurstMax } from "../../../model/storage/store.ts";
import { changeStore } from "./change.ts";
import { emptyStore, type StoreState } from "./state.ts";
import { WriteRate } from "./write-rate.ts";

const place = { store: { namespace: "shop", name: "web" }, epoch: 1 };

function put(state: StoreState, key: string, bytes: number, fill = 0) {
  return changeStore(state, { kind: "put", key, content: Uint8Array.of(fill), bytes, secret: false }, place);
}

test.each([
  [storeKeysMax, 1],
  [storeBytesMax / valueBytesMax, valueBytesMax],
])(
  "a store that is full with %d values of %d bytes refuses a new key but allows a replacement",
  (count, bytes) => {
    let state = emptyStore;
    for (let at = count; at > 0; at--) {
      const changed = put(state, `k${at}`, bytes);
      if (changed.ok) ({ state } = changed.value);
    }
    const keys = state.values.map(({ key }) => key);
    expect([keys.length, keys]).toEqual([count, keys.toSorted()]);
    expect(put(state, "more", 1)).toMatchObject({ error: { code: "over-quota" } });
    expect(put(state, "k1", bytes, 1)).toMatchObject({ value: { version: count + 1, changed: true } });
  },
);

test("the rate limit admits a burst, then 20 writes per second", () => {
  const rate = new WriteRate();
  const admitted = (now: number): number => Array.from({ length: 500 }).filter(() => rate.admits(now)).length;
  expect([0, 0, 1_000, 3_600_000].map(admitted)).toEqual([writeBurstMax, 0, 20, writeBurstMax]);
});
