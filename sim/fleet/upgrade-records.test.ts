/** An agent works with the directory rows that src/migrations has converted. */
import { expect, test } from "bun:test";
import { recordSchema } from "../../src/core/directory/kinds/record-schema.ts";
import { entriesIn } from "../../src/core/directory/record.ts";
import { joinRows } from "../../src/core/directory/rows.ts";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { migrate } from "../../src/migrations/migrate.ts";
import { oldFormOf } from "../../src/migrations/testing/old-form.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { StoreWrite } from "../../src/ports/store.ts";
import { decodeAs, encode } from "../../src/wire/encoding/codec.ts";
import { lanLink, World } from "../world/world.ts";

const mounts = [
  { kind: "volume", volume: "data", target: "/data", readOnly: false, shared: true },
  { kind: "volume", volume: "own", target: "/own", readOnly: false },
] as const;
const spec = {
  namespace: "shop",
  name: "web",
  replicas: 1,
  template: singleContainer({ image: "web", mounts }),
};

test.each([
  ["one row for each entry", false],
  ["one row for a whole index, as in format 1", true],
])("old rows with %s keep their meaning after the migration", async (_what, isComplete) => {
  const world = new World({ seed: 1, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const node = world.node(1);
  const store = () => defined(node.store, "a store");
  const agent = () => defined(node.agent, "an agent");
  const rows = async () => {
    const stored = defined(await world.settle(store().scan("directory"), 1_000), "rows");
    return stored.map(({ key, value }) => ({ key, record: decodeAs(recordSchema, value) }));
  };
  const put = (key: string, record: object): StoreWrite => ({
    kind: "put",
    table: "directory",
    key,
    value: encode(record),
  });
  try {
    await world.boot();
    await world.settle(agent().deployments.declare(spec, { requestId: "r", createOnly: false }), 10_000);
    await world.run(10_000);
    const current = await rows();
    const kinds = new Set(current.map(({ record }) => record.kind));
    expect(kinds).toEqual(new Set(["charter", "data-places", "index", "namespaces", "volume-home"]));

    const oldRows = joinRows(current.map(({ record }) => record)).flatMap((record): readonly StoreWrite[] => {
      const old = defined(oldFormOf(record), "an old form");
      if (old.kind === "charter" || isComplete) return [put(`${old.kind}:${old.key}`, old)];
      return old.entries.map((entry) => put(`index:${old.key}:${entry.name}`, { ...old, entries: [entry] }));
    });
    const [{ reopenings } = { reopenings: 0 }] = current.flatMap(({ record }) =>
      entriesIn("namespaces", record),
    );
    const writes: readonly StoreWrite[] = [
      ...current.map(({ key }): StoreWrite => ({ kind: "delete", table: "directory", key })),
      ...oldRows,
      {
        kind: "put",
        table: "node",
        key: "known-namespaces",
        value: encode([["shop", 2 * (reopenings + 1)]]),
      },
    ];
    await world.settle(store().commit(writes), 1_000);
    await world.settle(migrate(store()), 1_000);
    world.killAgent(node);
    await world.startAgent(node);
    await world.run(100);
    expect((await rows()).map(({ key }) => key)).toEqual(current.map(({ key }) => key));
    await world.run(10_000);
    // The old pair says that the namespace was opened after the directory's entry.
    const namespaces = await world.settle(agent().namespaces.list(), 5_000);
    expect(namespaces).toEqual([{ name: "shop", isOpen: true, deployments: 1 }]);
    const isOther = ({ key }: { readonly key: string }): boolean => !key.startsWith("namespaces:");
    expect((await rows()).filter(isOther)).toEqual(current.filter(isOther));
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
