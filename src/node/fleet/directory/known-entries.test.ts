import { expect, test } from "bun:test";
import { quotas, type QuotaEntry } from "../../../core/directory/kinds/quotas.ts";
import { entriesMax } from "../../../core/directory/record.ts";
import type { Logger } from "../../../ports/logger.ts";
import { KnownEntries, tombstoneLimits } from "./known-entries.ts";
import { StoredHorizon } from "./stored-horizon.ts";

const quiet = (): void => {};
const logger: Logger = { error: quiet, warn: quiet, info: quiet, debug: quiet, child: () => logger };
const live = (atMs: number): QuotaEntry => ({ name: `live-${atMs}`, atMs, quota: { replicas: 1 } });
const tombstones = (count: number): QuotaEntry[] =>
  Array.from({ length: count }, (_none, at) => ({ name: `gone-${at}`, atMs: 100 + at, quota: {} }));

function node({ disk = new Map<string, Uint8Array>() } = {}) {
  const known = new KnownEntries(quotas, {
    counter: ({ atMs }) => atMs,
    isTombstone: ({ quota }) => quota.replicas === undefined,
    supersede: ({ name }, horizon) => ({ name, atMs: horizon + 1, quota: {} }),
  });
  const horizon = new StoredHorizon(
    {
      logger,
      clock: { now: () => 0, wallMs: () => 0, at: () => quiet },
      store: {
        get: async (_table, key) => disk.get(key),
        async commit(writes) {
          for (const write of writes) if (write.kind === "put") disk.set(write.key, write.value);
        },
      },
    },
    known,
    { kind: "quotas", subject: "quotas" },
  );
  const poll = async (times: number): Promise<void> => {
    for (let left = times; left > 0; left--) await horizon.polled(async () => {});
  };
  return { known, horizon, poll, disk };
}

test("a copy keeps its live entries and newest tombstones, and evicted tombstones do not change it", async () => {
  const { known, poll } = node();
  known.mergeAll([live(1), ...tombstones(5_000)]);
  await poll(5);
  expect(known.all).toHaveLength(tombstoneLimits.kept + 1);
  expect([known.get("live-1"), known.get("gone-3499")]).toEqual([live(1), undefined]);
  expect(known.mergeAll(tombstones(5_000))).toBe(false);
  known.mergeAll([live(2), live(5_000)]);
  expect([known.get("live-2")?.quota, known.get("live-5000")]).toEqual([{}, live(5_000)]);
});

test("an old live entry that arrives a few polls after the tombstones is kept", async () => {
  const { known, poll } = node();
  known.mergeAll(tombstones(2_000));
  await poll(4);
  known.mergeAll([live(1)]);
  expect(known.get("live-1")).toEqual(live(1));
});

test("a node that lost its stored entries ignores its stored horizon", async () => {
  const { known, poll, disk } = node();
  known.mergeAll([live(1), ...tombstones(2_000)]);
  await poll(5);
  const restarted = node({ disk });
  await restarted.horizon.load();
  restarted.known.mergeAll(known.all);
  expect(restarted.known.get("live-1")).toEqual(live(1));
});

test("a full record evicts tombstones before its horizon rises", () => {
  const { known } = node();
  known.mergeAll([live(1), ...tombstones(entriesMax)]);
  expect([known.all.length, known.get("live-1")]).toEqual([entriesMax, live(1)]);
});
