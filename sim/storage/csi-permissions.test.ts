import { expect, test } from "bun:test";
import { csiStoreName } from "../../src/model/storage/csi.ts";
import { storesFor } from "../../src/server/permissions/stores.ts";
import { CsiFleet, dbSpec } from "./csi-harness.ts";

test("an editor cannot read, replace or delete the records of CSI volumes", async () => {
  await using fleet = new CsiFleet(1);
  await fleet.boot({ fences: true });
  await fleet.declare(dbSpec());
  await fleet.holder();
  const store = { namespace: "default", name: csiStoreName };
  const key = "db:data";
  const results = await fleet.call((agent, options) => {
    const stores = storesFor(agent, { name: "ed", role: "editor" });
    return Promise.allSettled([
      stores.get(store, key, {}),
      stores.put(store, { key, bytes: new Uint8Array(1), secret: true }, {}, options),
      stores.remove(store, key, {}, options),
      stores.delete(store, options),
      stores.recover(store, { evenEmpty: true }),
    ]);
  });
  for (const result of results) expect(result).toMatchObject({ reason: { problem: { code: "forbidden" } } });
});
