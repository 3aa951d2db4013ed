import { expect, test } from "bun:test";
import * as v from "valibot";
import { MemoryDisk, MemoryStore } from "../../src/adapters/stores/memory-store.ts";
import { MemberCache } from "../../src/node/fleet/membership/member-cache.ts";
import { KnownBlocks } from "../../src/node/network/blocks/known-blocks.ts";
import { KnownReach } from "../../src/node/network/services/known-reach.ts";
import { PersistedRecord } from "../../src/node/turn/persisted-record.ts";
import type { Logger } from "../../src/ports/logger.ts";
import type { StoreWrite } from "../../src/ports/store.ts";
import { usualMeta } from "../large-fleets/core-fleet.ts";
import { VirtualClock } from "../world/virtual-clock.ts";

const id = "a".repeat(32);

function machine() {
  const [disk, clock] = [new MemoryDisk(), new VirtualClock()];
  const memory = new MemoryStore({ disk });
  const seen = { commits: 0, warnings: 0 };
  const quiet = (): void => {};
  const logger: Logger = {
    error: quiet,
    warn: () => void seen.warnings++,
    info: quiet,
    debug: quiet,
    child: () => logger,
  };
  const store = {
    get: memory.get.bind(memory),
    commit(writes: readonly StoreWrite[]): Promise<void> {
      seen.commits += 1;
      return memory.commit(writes);
    },
  };
  async function run(ms: number): Promise<void> {
    const end = clock.now() + ms;
    do await new Promise(setImmediate);
    while (clock.advance(end));
  }
  return { disk, seen, run, ports: { store, clock, logger } };
}

test("other nodes' address blocks are persisted once a full disk has space again", async () => {
  const { disk, run, ports } = machine();
  const blocks = new Map([[id, { block: 7 }]]);
  disk.isFull = true;
  new KnownBlocks(ports).write(blocks);
  await run(10_000);
  disk.isFull = false;
  await run(10_000);
  expect(await new KnownBlocks(ports).read()).toEqual(blocks);
});

test("a member's arrival and departure are persisted once a full disk has space again", async () => {
  const { disk, run, ports } = machine();
  const cache = new MemberCache(ports);
  const isCachedAfter = async (change: () => void): Promise<boolean> => {
    disk.isFull = true;
    change();
    await run(10_000);
    disk.isFull = false;
    await run(10_000);
    return (await ports.store.get("members", id)) !== undefined;
  };
  const member = { id, name: "n1", addresses: [], incarnation: 0, status: "alive", meta: usualMeta } as const;
  expect(await isCachedAfter(() => cache.write(member))).toBe(true);
  expect(await isCachedAfter(() => cache.remove(id))).toBe(false);
});

test("a deployment's private flag is persisted once a full disk has space again", async () => {
  const { disk, run, ports } = machine();
  let reported: readonly string[] = [];
  const started = async (): Promise<KnownReach> => {
    const reach = new KnownReach({
      ...ports,
      endpointsDriver: { follow: () => {}, unfollow: () => {} },
      discovery: { isPartial: false },
      overlay: { setPrivateDeployments: async (names) => void (reported = names) },
    });
    await reach.start();
    return reach;
  };
  const names = { deployment: id, namespace: "shop", name: "db", group: `${id}.1.00000000` };
  const endpoints = {
    ...names,
    epoch: 1,
    index: 1,
    declaredMs: 0,
    ports: [],
    replicas: [],
    private: true,
  } as const;
  disk.isFull = true;
  (await started()).update({ deployment: id, endpoints, isFresh: true });
  await run(10_000);
  disk.isFull = false;
  await run(10_000);
  await (await started()).sync();
  expect(reported).toEqual(["shop/db"]);
});

const count = { key: "count", schema: v.number(), subject: "a count" };

test("updates are batched, an unchanged value is not written again, and undefined deletes the record", async () => {
  const { disk, seen, run, ports } = machine();
  const record = new PersistedRecord(ports, { ...count, pauseMs: 500 });
  for (const value of [0, 1]) record.saveInBackground(() => value);
  await run(1_000);
  // Every release must write exactly this byte, which is also how a newcomer is recorded.
  expect(disk.records.get("node")?.get("count")).toEqual(new Uint8Array([1]));
  const next = new PersistedRecord(ports, count);
  expect(await next.read()).toBe(1);
  next.saveInBackground(() => 1);
  expect(seen.commits).toBe(1);
  next.saveInBackground(() => undefined);
  await run(1_000);
  expect(await next.read()).toBeUndefined();
});

test("after write failures the latest value is written, with one warning, and a closed record stops retrying", async () => {
  const { disk, seen, run, ports } = machine();
  const [record, closed] = [
    new PersistedRecord(ports, count),
    new PersistedRecord(ports, { ...count, key: "closed" }),
  ];
  disk.isFull = true;
  for (const value of [1, 2]) {
    record.saveInBackground(() => value);
    await run(5_000);
  }
  expect(seen.warnings).toBe(1);
  closed.saveInBackground(() => 1);
  closed.close();
  await run(5_000);
  disk.isFull = false;
  await run(5_000);
  expect([await record.read(), await closed.read()]).toEqual([2, undefined]);
});

test("a rejected save is not written later", async () => {
  const { disk, run, ports } = machine();
  const record = new PersistedRecord(ports, count);
  await record.save(1);
  disk.isFull = true;
  expect(await record.save(2).catch(() => "refused")).toBe("refused");
  disk.isFull = false;
  await run(5_000);
  expect(await record.read()).toBe(1);
});

test("an unreadable record is treated as missing, with a warning", async () => {
  const { seen, ports } = machine();
  await new PersistedRecord(ports, { ...count, schema: v.string() }).save("one");
  expect(await new PersistedRecord(ports, count).read()).toBeUndefined();
  expect(seen.warnings).toBe(1);
});
