import { expect, test } from "bun:test";
import { csiKeyPrefix, csiStoreName } from "../../src/model/storage/csi.ts";
import { storesFor } from "../../src/server/permissions/stores.ts";
import { CsiFleet, db, dbSpec, started } from "./csi-harness.ts";

test("an editor cannot read, replace or delete the records of CSI volumes", async () => {
  await using fleet = new CsiFleet(1);
  await fleet.boot({ fences: true });
  await fleet.declare(dbSpec());
  await fleet.holder();
  const store = { namespace: "default", name: csiStoreName };
  const key = `${csiKeyPrefix}db:data`;
  const results = await fleet.call((agent, options) => {
    const stores = storesFor(agent, { name: "ed", role: "editor" });
    return Promise.allSettled([
      stores.get(store, key, {}),
      stores.put(store, { key, bytes: new Uint8Array(1), secret: true }, {}, options),
      stores.remove(store, key, {}, options),
      stores.recover(store, { evenEmpty: true }),
    ]);
  });
  for (const result of results) expect(result).toMatchObject({ reason: { problem: { code: "forbidden" } } });
});

test("an editor cannot force a detach for a deployment that only operators may change", async () => {
  await using fleet = await started(false, dbSpec({ csi: { driver: "disks", fsType: "xfs" } }));
  const first = await fleet.holder();
  fleet.powerOff(first);
  await fleet.world.run(25_000);
  expect(
    await fleet.call((agent, options) =>
      agent.deployments.forgetData(db, first.name, { ...options, isConfined: true }),
    ),
  ).toMatchObject({ error: { code: "forbidden" } });
});
