/** Tests CSI volumes whose records are deleted, duplicated, or in a user's store. */
import { expect, test } from "bun:test";
import { csiStoreName } from "../../src/model/storage/csi.ts";
import { storesFor } from "../../src/server/permissions/stores.ts";
import { db, dbSpec, deleteDb, remove, started, type CsiFleet } from "./csi-harness.ts";

const store = { namespace: "default", name: csiStoreName };
const on = (node: string) => ({ place: { on: [`node=${node}`] } });
const byId = (fleet: CsiFleet) => ({
  csi: { driver: "disks", id: Object.keys(fleet.storage.state.volumes).join() },
});

test("the store cannot be deleted while it has records", async () => {
  await using fleet = await started(true);
  const deletion = () => fleet.call((agent, options) => agent.stores.delete(store, options));
  expect(await deletion()).toMatchObject({ error: { code: "conflict" } });
  await deleteDb(fleet);
  await remove(fleet);
  expect(await deletion()).toMatchObject({ ok: true });
});

test("a created volume and a mount of its id take turns", async () => {
  await using fleet = await started(true, dbSpec({}, on("n1")));
  const renamed = { ...db, name: "renamed" };
  await fleet.declare(dbSpec(byId(fleet), { ...renamed, ...on("n2") }));
  await fleet.world.run(5_000);
  expect(await fleet.status(renamed)).toContain("still mounted on n1");
  await deleteDb(fleet);
  expect((await fleet.holder()).name).toBe("n2");
  await fleet.declare(dbSpec({}, on("n1")));
  await fleet.world.run(25_000);
  expect(await fleet.status()).toContain("still mounted on n2");
  expect(fleet.storage.state.violations).toEqual([]);
});

test("a volume is not deleted while another deployment has it by its id", async () => {
  await using fleet = await started(true);
  await deleteDb(fleet);
  await fleet.declare(dbSpec(byId(fleet), { name: "renamed" }));
  await fleet.holder();
  await deleteDb(fleet, { ...db, name: "renamed" });
  expect(await remove(fleet)).toContain("renamed/data has the same data");
});

test("a user's values in a store of the same name keep working", async () => {
  await using fleet = await started(true);
  const value = { key: "note", bytes: Buffer.from("text"), secret: true };
  await fleet.call((agent, options) => agent.stores.put(store, value, {}, options));
  expect(await fleet.call((agent) => agent.volumes.listAll())).toMatchObject({ csi: [db], unreachable: [] });
  const results = await fleet.call(async (agent, options) => {
    const stores = storesFor(agent, { name: "ed", role: "editor" });
    return [await stores.get(store, "note", {}), await stores.remove(store, "note", {}, options)];
  });
  expect(results).toMatchObject([{ ok: true }, { ok: true }]);
});
