import { expect, test } from "bun:test";
import { entriesIn, mergeRecords, recordOf, type DirectoryRecord } from "../../../core/directory/record.ts";
import type { RecordKind } from "../../../core/directory/kinds/table.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { defaultRange, formatBlock } from "./address-blocks.ts";
import { BlockLease, type BlockLeasePorts } from "./block-lease.ts";

const hourMs = 3_600_000;
const yearMs = 365 * 24 * hourMs;

/** Returns nodes that share a range of two blocks, and the records of their directory. */
function fleet() {
  const records = new Map<string, DirectoryRecord>();
  const state = { now: 0, skewMs: 0, isReachable: true, alive: "" };
  const directory: BlockLeasePorts["directory"] = {
    get: async ({ kind, key }) => {
      if (!state.isReachable) throw new Error("unreachable");
      return { entries: entriesIn(kind, records.get(key)), isComplete: true, respondents: [] };
    },
    claimEntry: async (_ref, entry) => ({ entry, isCertain: true, isPublished: false }),
    put: async (ref, entry) => {
      const record = recordOf<RecordKind>(ref, [entry]);
      records.set(ref.key, mergeRecords<RecordKind>(records.get(ref.key) ?? record, record));
      return entriesIn(ref.kind, records.get(ref.key));
    },
  };
  const clock = { now: () => state.now, wallMs: () => state.now + state.skewMs };
  const member = { status: "alive", meta: {} } as MemberRecord;
  const discovery: BlockLeasePorts["discovery"] = {
    locate: async (id) =>
      state.alive.includes(id.charAt(0)) ? { kind: "found", member } : { kind: "absent" },
  };
  const context = { others: [], constraints: { range: { ...defaultRange, size: 128 }, avoided: [] } };
  /** Returns a function that runs the node's next check, and resolves with its block. */
  const node = (digit: string) => {
    let checked = Promise.withResolvers<void>();
    const lease = new BlockLease(
      { clock, directory, discovery, checked: () => checked.resolve() },
      digit.padEnd(32, "0"),
      undefined,
    );
    return async () => {
      checked = Promise.withResolvers();
      lease.evaluate(context, (state.now += 30_000));
      await checked.promise;
      lease.evaluate(context, state.now);
      return lease.block === undefined ? undefined : formatBlock(lease.block);
    };
  };
  return { records, state, a: node("a"), b: node("b"), c: node("c") };
}

const [first, second] = ["10.208.0.0/26", "10.208.0.64/26"];

test("a node gets no block in a full range until the lease of a vanished node expires", async () => {
  const { state, a, b, c } = fleet();
  expect([await a(), await b(), await c()]).toEqual([first, second, undefined]);
  state.now += 1.5 * hourMs;
  expect([await a(), await c()]).toEqual([first, undefined]);
  state.now += hourMs;
  expect([await c(), await a(), await b()]).toEqual([second, first, undefined]);
});

test("the older lease keeps a block that both sides of a partition leased", async () => {
  const { records, a, b } = fleet();
  expect(await b()).toBe(first);
  const otherSide = new Map(records);
  records.clear();
  expect(await a()).toBe(first);
  for (const [key, record] of otherSide)
    records.set(key, mergeRecords<RecordKind>(records.get(key) ?? record, record));
  expect([await a(), await b()]).toEqual([second, first]);
});

test("a node that cannot reach the directory keeps its block, and takes no new one", async () => {
  const { state, a, b } = fleet();
  await a();
  state.isReachable = false;
  expect([await a(), await b()]).toEqual([first, undefined]);
});

test("a node whose clock is wrong takes no block of a live node", async () => {
  const { state, a, b, c } = fleet();
  [state.now, state.alive] = [yearMs, "ab"];
  expect([await a(), await b()]).toEqual([first, second]);
  for (state.skewMs of [yearMs, -yearMs]) expect(await c()).toBeUndefined();
});

test("a lease from a clock that was ahead is shortened by its owner, or is free once the owner is gone", async () => {
  const { state, a, b, c } = fleet();
  state.skewMs = yearMs;
  expect([await a(), await b()]).toEqual([first, second]);
  state.skewMs = 0;
  expect([await a(), await c()]).toEqual([first, second]);
});
