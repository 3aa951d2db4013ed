import { expect, test } from "bun:test";
import { defined } from "../model/assert.ts";
import { currentFormat, formatIn, type StoreTable, type StoreWrite } from "../ports/store.ts";
import { decode, encode } from "../wire/encoding/codec.ts";
import { namespaceKeyOf } from "../wire/encoding/digest.ts";
import { migrate } from "./migrate.ts";

/** Returns a database without a format number, and the commits that it has received. */
function databaseOf(content: Partial<Record<StoreTable, Record<string, Uint8Array>>>) {
  const rows = (table: StoreTable) => (content[table] ??= {});
  const commits: (readonly StoreWrite[])[] = [];
  const store = {
    get: async (table: StoreTable, key: string) => rows(table)[key],
    scan: async (table: StoreTable) => Object.entries(rows(table)).map(([key, value]) => ({ key, value })),
    async commit(writes: readonly StoreWrite[]) {
      commits.push(writes);
      for (const write of writes)
        if (write.kind === "put") rows(write.table)[write.key] = write.value;
        else if (write.kind === "delete") delete rows(write.table)[write.key];
    },
  };
  return {
    store,
    commits,
    rows,
    read: (table: StoreTable, key: string) => decode(defined(rows(table)[key], key)),
  };
}

const key = namespaceKeyOf("");
const oldEntry = { name: "shop", id: key, epoch: 0, version: 3, lineage: "", isPresent: true };
const shop = { name: "shop", isOpen: false, reopenings: 1 };

test("all migrations and the format number share one commit, and run once", async () => {
  const { store, commits, rows, read } = databaseOf({
    directory: { [`index:${key}`]: encode({ kind: "index", key, entries: [oldEntry] }) },
    node: { "known-namespaces": encode([["shop", 3]]) },
    promises: { one: encode({ kind: "promise", message: "x".repeat(100_000) }) },
  });
  await migrate(store);
  await migrate(store);
  expect(commits).toHaveLength(1);
  expect(formatIn(rows("format")[""])).toBe(currentFormat);
  expect(Object.keys(rows("directory"))).toEqual([`namespaces:${key}:shop`]);
  expect(read("directory", `namespaces:${key}:shop`)).toEqual({ kind: "namespaces", key, entries: [shop] });
  expect(read("node", "known-namespaces")).toEqual([shop]);
  expect(read("promises", "one")).toEqual({
    kind: "promise",
    message: expect.stringMatching(/^x{1000,5000}\W*$/),
  });
});

test("an entry with a row in each form keeps its newer value", async () => {
  const newer = { ...shop, reopenings: 2 };
  const { store, read } = databaseOf({
    directory: {
      [`namespaces:${key}:shop`]: encode({ kind: "namespaces", key, entries: [newer] }),
      [`index:${key}:shop`]: encode({ kind: "index", key, entries: [oldEntry] }),
    },
  });
  await migrate(store);
  expect(read("directory", `namespaces:${key}:shop`)).toMatchObject({ entries: [newer] });
});

test("rows of the current shape and damaged rows are not written", async () => {
  const damaged = new Uint8Array([0xc1]);
  const { store, commits } = databaseOf({
    directory: {
      [`namespaces:${key}:shop`]: encode({ kind: "namespaces", key, entries: [shop], serial: 7 }),
      damaged,
    },
    node: { "known-namespaces": encode([shop]), volumes: encode([]) },
    promises: { one: encode({ kind: "promise", message: "short" }), damaged },
  });
  await migrate(store);
  expect(commits).toMatchObject([[{ table: "format" }]]);
});

test("a database without a record of volumes is marked, unless it is new", async () => {
  const [old, fresh] = [databaseOf({ members: { one: encode({}) } }), databaseOf({})];
  for (const { store } of [old, fresh]) await migrate(store);
  expect([old.read("node", "examined-volume-owners"), fresh.rows("node")]).toEqual([[], {}]);
});
