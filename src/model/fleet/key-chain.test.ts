import { expect, test } from "bun:test";
import { exclusionOf, isExtension, isKnownTo, rootsOf, type KeyChain, type KeyChange } from "./key-chain.ts";

const founding = { rootPem: "root 0", datagramKey: "key 0" };
const change = (at: number, forgotten: string, members: readonly string[]): KeyChange => ({
  rootPem: `root ${at}`,
  issuingKeyPem: `issuing ${at}`,
  datagramKey: `key ${at}`,
  forgotten: { id: forgotten, name: forgotten, atMs: 0 },
  members,
});
const none: KeyChain = { founding, changes: [] };
const one: KeyChain = { founding, changes: [change(1, "c", ["a", "b", "d", "away"])] };
const two: KeyChain = { founding, changes: [...one.changes, change(2, "d", ["a", "b", "e"])] };

test("a chain is replaced only by one that extends it, including its secrets", () => {
  expect([isExtension(one, none), isExtension(two, none), isExtension(two, one)]).toEqual([true, true, true]);
  expect([isExtension(none, none), isExtension(one, one), isExtension(one, two)]).toEqual([
    false,
    false,
    false,
  ]);
  const longer = (changes: readonly KeyChange[]): KeyChain => ({
    founding,
    changes: [...changes, ...two.changes],
  });
  expect(isExtension(longer([change(1, "a", ["c"])]), one)).toBe(false);
  // Joining machines see the root certificate, but not the keys.
  const guessed = { ...change(1, "c", ["a", "b", "d", "away"]), datagramKey: "guessed" };
  expect(isExtension({ founding, changes: [guessed, ...two.changes] }, one)).toBe(false);
});

test("a retired authority's certificates stay valid only for the members at the time", () => {
  expect(rootsOf(two)).toEqual(["root 2", "root 1", "root 0"]);
  const isIn = (id: string, root: string): boolean =>
    exclusionOf(two, id, rootsOf(two).indexOf(root)) === undefined;
  expect(["a", "b", "c", "d", "made later"].filter((id) => isIn(id, "root 0"))).toEqual(["a", "b"]);
  expect(["e", "d", "made later"].filter((id) => isIn(id, "root 1"))).toEqual(["e"]);
  expect(["f", "c", "d"].filter((id) => isIn(id, "root 2"))).toEqual(["f"]);
  expect(["a", "d", "e", "f", "away"].filter((id) => isKnownTo(two, id))).toEqual(["a", "e", "away"]);
  expect(isKnownTo(none, "anybody")).toBe(true);
});
