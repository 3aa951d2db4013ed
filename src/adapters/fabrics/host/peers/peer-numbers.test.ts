import { expect, test } from "bun:test";
import { peersMax } from "../tunnel/tunnel-entries.ts";
import { PeerNumbers } from "./peer-numbers.ts";

test("a returning peer gets its number back, unless another peer has taken it", () => {
  const numbers = new PeerNumbers();
  const take = (peer: number): number | undefined => numbers.take("fd000001", String(peer).padStart(32, "0"));
  for (let peer = 1; peer <= peersMax; peer++) {
    take(peer);
    numbers.keepOnly(new Map());
  }
  expect([take(5), take(peersMax + 1), take(1), take(2)]).toEqual([5, 1, 2, 3]);
});
