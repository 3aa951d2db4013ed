import { expect, test } from "bun:test";
import type { CopyMetadata, SlotCopies } from "../../model/storage/replication.ts";
import { resyncPlan } from "./secondary.ts";
import { adoptionOf, copyFault, type Witness } from "./start.ts";

function copy(number: number, fields: Partial<CopyMetadata> = {}, lineage = "a"): CopyMetadata {
  const slot = { deployment: "d", namespace: "n", name: "db", replica: 0, volumes: [] };
  return {
    ...slot,
    generation: { lineage, number },
    state: "consistent",
    peer: "peer",
    writtenMs: 10,
    ...fields,
  };
}

const inconsistent = { state: "inconsistent", peer: "third" } as const;
const silent = (node: string, isGone = false): Witness => ({ node, atMs: 5, isGone });
const has = (node: string, report: Partial<Witness["report"]>): Witness => ({
  ...silent(node),
  report: { isPrimary: false, ...report },
});

test("a current copy must have the record's generation, or the last stored one", () => {
  const generations = { generation: copy(5).generation, stored: copy(3).generation };
  const record: SlotCopies = { ...generations, primary: "p", current: ["p"], outdated: [] };
  expect([copy(3), copy(5)].map((one) => copyFault(record, one))).toEqual([undefined, undefined]);
  for (const one of [undefined, copy(2), copy(5, inconsistent), copy(5, {}, "b")])
    expect(copyFault(record, one)?.isUnusable).toBe(true);
  expect(copyFault(record, copy(6))?.isUnusable).toBe(false);
  expect(copyFault({ ...record, isForced: true }, copy(2))).toBeUndefined();
});

test.each<[string, Witness[], object]>([
  ["has the same generation", [has("peer", { copy: copy(3) }), silent("third")], { isForced: false }],
  ["has a later generation", [has("peer", { copy: copy(4) })], { kind: "redirect" }],
  ["has exported its copy", [has("peer", { plainSinceMs: 1 })], { kind: "redirect" }],
  ["is silent", [silent("peer")], { reason: "unreachable" }],
  ["has lost its copy", [has("peer", {})], { reason: "lost" }],
  ["has another lineage", [has("peer", { copy: copy(1, {}, "b") })], { reason: "diverged" }],
  ["still has a mount", [has("peer", { copy: copy(3), isPrimary: true })], { reason: "mounted" }],
  [
    "has part of a later copy",
    [has("peer", { copy: copy(6, inconsistent) })],
    { kind: "wait", node: "third" },
  ],
  ["was replaced by a silent node", [silent("peer", true), silent("third")], { kind: "wait", node: "third" }],
  ["was abandoned", [silent("peer", true), has("new", { copy: copy(3, inconsistent) })], { isForced: true }],
])("a start without a record follows the rule for a peer that %s", (_, witnesses, expected) => {
  expect(adoptionOf(copy(3), witnesses)).toMatchObject(expected);
});

test("a start without a record waits for a silent node to which the second copy was moving", () => {
  const witnesses = [
    has("peer", { copy: copy(3, { nextPeer: "third" }) }),
    { node: "third", atMs: 0, isGone: false },
  ];
  expect(adoptionOf(copy(3), witnesses)).toMatchObject({ kind: "wait", node: "third" });
});

test("the directory's order decides whether a third node's data is later, whatever the clocks were", () => {
  for (const third of [silent("third"), has("third", { plainSinceMs: 50 })]) {
    const kindOf = (ownAtMs: number, peerAtMs: number, writtenMs: number): string => {
      const peer = { ...has("peer", { copy: copy(3) }), atMs: peerAtMs };
      return adoptionOf(copy(3, { writtenMs }), [peer, third], ownAtMs).kind;
    };
    expect([kindOf(4, 4, 100), kindOf(6, 4, 1), kindOf(4, 6, 1)]).toEqual(["wait", "adopt", "adopt"]);
  }
});

test("an empty volume is created only if no other node may have data", () => {
  const cases = [silent("peer", true), silent("peer"), has("peer", { copy: copy(1) })];
  expect(cases.map((one) => adoptionOf(undefined, [one]).kind)).toEqual(["create", "wait", "redirect"]);
});

test("a resync overwrites only an earlier generation, and trusts only the mount's own checkpoints", () => {
  const plan = (one: CopyMetadata) => resyncPlan(one, copy(4).generation, { checkpoints: ["closed-3", "x"] });
  for (const one of [copy(4), copy(5), copy(1, {}, "b")]) expect(plan(one).kind).toBe("set-aside");
  for (const one of [copy(3, { checkpoint: "y" }), copy(2, { state: "closed" })])
    expect(plan(one)).toEqual({ kind: "overwrite" });
  expect(plan(copy(3, { state: "closed" }))).toMatchObject({ checkpoint: "closed-3" });
  expect(plan(copy(4, { ...inconsistent, checkpoint: "x" }))).toMatchObject({ checkpoint: "x" });
});

test("a copy with a damaged file system is overwritten only without room for another image", () => {
  const plan = (hasRoom: boolean) =>
    resyncPlan(copy(3, { damage: "inode" }), copy(4).generation, { checkpoints: [], hasRoom }).kind;
  expect([plan(true), plan(false)]).toEqual(["replace", "overwrite"]);
});
