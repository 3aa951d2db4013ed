import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { ensureLineage, readLineage } from "./lineage.ts";

const node = await createMemoryNode({ nodes: 3 });
afterAll(() => node.close());
const client = new MusterClient(node.socketPath);
const self = { namespace: "default", name: "backup" };

/** Lets enough virtual time pass for the voters to join, or for a leader to notice their death. */
function settle(): Promise<true> {
  const endMs = node.world.clock.now() + 10_000;
  return waitFor("the fleet settles", () => node.world.clock.now() > endMs);
}

test("the lineage outlasts a recovery after quorum loss, but not the restore of a fleet", async () => {
  await node.muster("run web --name backup --wait");
  const lineage = await ensureLineage(client, self);
  await settle();
  const { store } = await client.stores.saved(self, {});
  const { group } = await client.cohort(self);

  for (const index of [2, 3]) node.world.powerOff(node.world.node(index));
  await settle();
  expect(await node.muster("recover backup")).toMatchObject({ code: 0 });
  expect((await client.cohort(self)).group).not.toBe(group);
  expect(await readLineage(client, self)).toBe(lineage);
  expect(await node.muster("store recover backup --lost-are-off")).toMatchObject({ code: 0 });
  expect(await ensureLineage(client, self)).toBe(lineage);

  for (const name of ["n2", "n3"]) await node.muster(`node forget ${name} --yes --force`);
  await settle();
  await node.muster("store delete backup --yes");
  expect(await node.agent.stores.restore({ ...store, epoch: 9 })).toEqual({ ok: true, value: true });
  expect(await ensureLineage(client, self)).not.toBe(lineage);
});
