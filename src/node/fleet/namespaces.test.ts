import { expect, spyOn, test } from "bun:test";
import * as v from "valibot";
import { namespaces as kind, type NamespaceEntry } from "../../core/directory/kinds/namespaces.ts";
import type { RecordKind } from "../../core/directory/kinds/table.ts";
import { entriesIn, recordOf, type RecordRef } from "../../core/directory/record.ts";
import { defined } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { groupIdOf } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store } from "../../ports/store.ts";
import { namespaceKeyOf, namespaceNumberOf } from "../../wire/encoding/digest.ts";
import { indexEntryOf, namespacesRef } from "./directory/cohort-records.ts";
import { namespacesMax, Namespaces } from "./namespaces.ts";
import { propagationMs } from "./directory/namespace-record.ts";

const self = "a".repeat(32);
const clock: Clock = { now: () => 0, wallMs: () => 0, at: () => () => {} };
const quiet = (): void => {};
const logger: Logger = { error: quiet, warn: quiet, info: quiet, debug: quiet, child: () => logger };

function diskOf(records: Map<string, Uint8Array>): Pick<Store, "get" | "commit"> {
  return {
    get: async (_table, key) => records.get(key),
    async commit(writes) {
      for (const write of writes) if (write.kind === "put") records.set(write.key, write.value);
    },
  };
}

/**
 * Creates a node that is the only directory node for `index` (0 is open, 1 is closed). If `index` is
 * undefined, the directory does not respond.
 */
function fleet(index: Map<string, number> | undefined, store = diskOf(new Map())) {
  const web = { name: "web", id: self, epoch: 1, version: 0, lineage: "a", isPresent: true };
  const state = { index, shop: [web], cohorts: new Array<CohortRecord>(), directoryNode: self };
  const known = (): readonly NamespaceEntry[] =>
    Array.from(state.index ?? [], ([name, version]) => ({
      name,
      isOpen: version % 2 === 0,
      reopenings: Math.floor(version / 2),
    }));
  const entries = <K extends RecordKind>({ kind, key }: RecordRef<K>) =>
    entriesIn(
      kind,
      key === namespaceKeyOf("shop")
        ? { kind: "index", key, entries: state.shop }
        : recordOf(namespacesRef, known()),
    );
  const listeners: (() => void)[] = [];
  const membership = { isSettled: true };
  const namespaces = new Namespaces({
    ...{ clock, store, logger },
    peers: {
      self,
      handle: quiet,
      call: async (_to, { response }) =>
        v.parse(response, { versions: defined(state.index && known(), "a response") }),
    },
    membership,
    cohortMembers: {
      all: () => state.cohorts.map((record) => ({ record })),
      allCreated: async () => state.cohorts.map((record) => ({ record })),
    },
    directory: {
      get: async (ref) => ({ entries: entries(ref), isComplete: state.index !== undefined, respondents: [] }),
      heldEntries: entries,
      listen: (_key, listener) => void listeners.push(listener),
      directoryNodesOf: () => [state.directoryNode],
      putAll: async () => {},
      put: async (ref, entry) => {
        for (const one of entriesIn("namespaces", recordOf<RecordKind>(ref, [entry])))
          state.index?.set(
            one.name,
            Math.max(2 * one.reopenings + Number(!one.isOpen), state.index.get(one.name) ?? 0),
          );
        return entries(ref);
      },
    },
  });
  /** Simulates a write from another node to this directory node. */
  const hears = (name: string, version: number): void => {
    state.index?.set(name, version);
    for (const listener of listeners) listener();
  };
  return { namespaces, state, store, hears, membership };
}

test("a new namespace is registered as closed, and an existing one is unchanged", async () => {
  const { namespaces, state } = fleet(new Map([["shop", 0]]));
  expect(await namespaces.admit("shop")).toBeUndefined();
  expect(await namespaces.admit("blog")).toBeUndefined();
  expect(state.index?.get("shop")).toBe(0);
  expect(namespaces.existing).toMatchObject([{ name: "blog", isOpen: false }, { name: "shop" }]);
  expect(namespaces.open).toEqual(["shop"]);
});

test("a namespace whose network number collides with another's gets the next one", async () => {
  const names = ["shop", "team-8134"];
  expect(new Set(names.map(namespaceNumberOf)).size).toBe(1);
  const { namespaces, membership } = fleet(new Map([["shop", 1]]));
  // A settled node would also resolve the collision afterwards.
  membership.isSettled = false;
  expect(await namespaces.admit("team-8134")).toBeUndefined();
  expect(new Set(namespaces.networkIds.values()).size).toBe(2);
});

test("closing an existing namespace reports the namespaces that share its network number", async () => {
  const { namespaces, membership } = fleet(new Map(["shop", "team-8134", "blog"].map((name) => [name, 0])));
  // A settled node would resolve the collisions at once.
  membership.isSettled = false;
  expect(await namespaces.set("blog", false)).toEqual({
    ok: true,
    value: { name: "blog", isOpen: false, changed: true, withinMs: propagationMs },
  });
  expect(await namespaces.set("shop", false)).toMatchObject({ value: { alike: ["team-8134"] } });
});

test("a directory node applies a change to its own copy immediately", async () => {
  const { namespaces, hears } = fleet(new Map([["shop", 0]]));
  await namespaces.start();
  await namespaces.ensureLoaded();
  const opened: (readonly string[] | undefined)[] = [];
  namespaces.listen(() => void opened.push(namespaces.open));
  hears("blog", 0);
  hears("shop", 1);
  expect(opened).toEqual([["blog", "shop"], ["blog"]]);
  namespaces.close();
});

test.each([
  ["this node", self],
  ["another node", "b".repeat(32)],
])(
  "a poll publishes a closed namespace again if the directory on %s has missed it",
  async (_where, directoryNode) => {
    using timers = spyOn(clock, "at");
    const { namespaces, state } = fleet(new Map());
    state.directoryNode = directoryNode;
    await namespaces.start();
    const [, poll] = defined(timers.mock.lastCall, "the timer of the first poll");
    await namespaces.admit("shop");
    // The directory knows the namespace only from a deployment's record, and so has it as open.
    state.index = new Map([["shop", 0]]);
    poll();
    await new Promise(setImmediate);
    expect(defined(state.index.get("shop"), "the entry") % 2).toBe(1);
  },
);

test("an isolated node uses the namespaces from its last run, and does not treat them as new", async () => {
  const unknowing = fleet(undefined);
  await unknowing.namespaces.start();
  await unknowing.namespaces.ensureLoaded();
  expect(unknowing.namespaces.open).toBeUndefined();

  const before = fleet(new Map([["shop", 0]]));
  await before.namespaces.ensureLoaded();
  const after = fleet(undefined, before.store);
  await after.namespaces.start();
  expect(after.namespaces.open).toEqual(["shop"]);
  // The isolated node is now its own directory node, with an empty record.
  after.state.index = new Map();
  expect(await after.namespaces.admit("shop")).toBeUndefined();
  expect(after.state.index.size).toBe(0);
});

test("a namespace is in use while the directory has names of it", async () => {
  const { namespaces } = fleet(new Map(Object.entries({ shop: 1, dev: 1 })));
  const uses = await Promise.all(["shop", "dev", "com"].map((name) => namespaces.isInUse(name)));
  expect(uses).toEqual([true, false, false]);
});

test("a local cohort is counted before the directory lists it, and not after the directory has its tombstone", async () => {
  const { namespaces, state } = fleet(new Map([["shop", 0]]));
  const created = (epoch: number): CohortRecord => ({
    ...{ deployment: self, namespace: "shop", name: "web", group: groupIdOf(self, epoch, "0aaaaaaa") },
    ...{ epoch, version: 1, founder: self, voters: [self], deleted: false },
  });
  const count = async () => (await namespaces.list())[0]?.deployments;
  state.shop = [];
  state.cohorts = [created(1)];
  expect(await count()).toBe(1);
  state.shop = [indexEntryOf({ ...created(1), version: 2, deleted: true })];
  expect(await count()).toBe(0);
  state.cohorts = [created(1), created(2)];
  expect(await count()).toBe(1);
});

test("a node registers the missing namespace of its cohort as closed", async () => {
  using timers = spyOn(clock, "at");
  const { namespaces, state } = fleet(new Map([["blog", 0]]));
  const group = groupIdOf(self, 1, "0aaaaaaa");
  const record = { deployment: self, namespace: "shop", name: "web", group, epoch: 1, version: 1 };
  state.cohorts = [{ ...record, founder: self, voters: [self], deleted: false }];
  await namespaces.start();
  await namespaces.ensureLoaded();
  defined(timers.mock.lastCall, "the timer of the first poll")[1]();
  await new Promise(setImmediate);
  expect(state.index?.get("shop")).toBe(1);
});

test("a namespace that is used again after its mark is not freed", async () => {
  const { namespaces } = fleet(new Map([["shop", 1]]));
  await namespaces.ensureLoaded();
  await namespaces.setStage(namespaces.existing, "unused");
  const marked = defined(namespaces.existing[0], "an entry");
  await namespaces.admit("shop");
  await namespaces.setStage([marked], "freed");
  const renewed = defined(namespaces.existing[0], "an entry");
  expect([marked.stage, renewed.stage]).toEqual(["unused", undefined]);
  expect(kind.merge({ ...marked, stage: "freed" }, renewed)).toBe(renewed);
});

test("a new network ID does not undo a concurrent closing", () => {
  const open = { name: "shop", isOpen: true, reopenings: 1 };
  const [moved, closed] = [
    { ...open, skippedIds: 1 },
    { ...open, isOpen: false },
  ];
  for (const merged of [kind.merge(moved, closed), kind.merge(closed, moved)])
    expect(merged).toEqual({ ...closed, skippedIds: 1 });
});

test("a namespace beyond the limit is refused", async () => {
  const { namespaces, membership } = fleet(
    new Map(Array.from({ length: namespacesMax }, (_none, at) => [`a${at}`, 1])),
  );
  // A settled node would resolve the collisions at once.
  membership.isSettled = false;
  expect((await namespaces.admit("shop"))?.message).toContain("limit of 9000 namespaces");
  expect(await namespaces.admit("a1")).toBeUndefined();
});
