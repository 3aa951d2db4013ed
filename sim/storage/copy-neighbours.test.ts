/** Other deployments, and later specs, that expect a plain volume while an image has the data. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { pause } from "../../src/ports/clock.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec, withDiskHook } from "./one-volume.ts";

const shared = { ...data, shared: true } as const;
const sharedSpec = plainSpec([shared]);
const other = { ...sharedSpec, name: "other" };
const oneOff: DeploymentSpec = {
  ...other,
  template: singleContainer({ image: "web", mounts: [data] }, { restart: "never", oneOff: { from: "db" } }),
};
const reason = "belongs to default/db, which has replicated it";

function nodeOfOther({ world }: OneVolume): string | undefined {
  // A one-off run stays `created` until a client attaches.
  return world.live.find(({ machine }) =>
    machine
      .all()
      .some(
        ({ spec, status }) =>
          ["created", "running"].includes(status.phase) &&
          spec.labels["muster.deployment"]?.endsWith("other") === true,
      ),
  )?.name;
}

test.each(["running", "deleted"])("a shared volume waits for the export of a %s deployment", async (kind) => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 5 });
  if (kind === "deleted") await fleet.delete();
  await fleet.declare(other);
  await fleet.shows(reason, other);
  await fleet.apply(sharedSpec);
  expect(fleet.files()).toEqual(["first"]);
  await fleet.until("the other replica", () => nodeOfOther(fleet) === fleet.primary.name);
});

test("a shared volume waits for unreachable copies until a user abandons them", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 5 });
  const nodes = [fleet.primary, fleet.secondary];
  await fleet.delete();
  for (const node of nodes) fleet.world.powerOff(node);
  await fleet.world.run(20_000);
  await fleet.declare(other);
  await fleet.shows("muster volume forget", other);
  for (const { name } of nodes)
    await fleet.request((agent, options) => agent.deployments.forgetData(key, name, options));
  await fleet.until("the other replica", () => nodeOfOther(fleet) !== undefined);
});

test("a deployment that another shared volume ties to a third node does not start empty", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary, world } = fleet;
  const third = world.nodes.find((node) => node !== primary && node !== secondary);
  const logs = { ...shared, volume: "logs", target: "/logs" };
  await fleet.delete();
  await fleet.declare({ ...plainSpec([logs]), name: "other", place: { on: [`node=${third?.name}`] } });
  await fleet.until("the other replica", () => nodeOfOther(fleet) !== undefined);
  await fleet.declare(plainSpec([shared, logs]));
  await fleet.shows(reason);
  await fleet.apply(sharedSpec);
  expect(fleet.files()).toEqual(["first"]);
});

const perReplica = [{ ...data, perReplica: true } as const];

test.each([
  ["is set", replicatedSpec(), replicatedSpec(perReplica)],
  ["is removed", replicatedSpec(perReplica), replicatedSpec()],
  ["is set with an import", plainSpec(), replicatedSpec(perReplica)],
  ["is set with the import of a shared volume", sharedSpec, replicatedSpec(perReplica)],
  ["is set with an export", replicatedSpec(), plainSpec(perReplica)],
])("a replica does not start empty when perReplica %s", async (_, before, after) => {
  await using fleet = await OneVolume.start(before);
  await fleet.declare(after);
  await fleet.shows("because perReplica has changed");
  await fleet.apply(before);
  expect(fleet.files()).toEqual(["first"]);
});

test("a replica waits when an added volume has plain data on its former primary", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  await fleet.apply(replicatedSpec([{ ...data, volume: "other" }]));
  const { primary, secondary, world } = fleet;
  await world.run(15_000);
  await fleet.request((agent) => agent.moves.begin({ ...key, to: secondary.name }, {}));
  await fleet.until("the move", () => fleet.replica?.node === secondary);
  await fleet.declare(replicatedSpec());
  await fleet.shows(`volume data has data on ${primary.name} that is not replicated`);
});

test("an import waits for a one-off run that has the plain volume", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  await fleet.declare(oneOff);
  await fleet.until("the run", () => nodeOfOther(fleet) !== undefined);
  await fleet.declare(replicatedSpec());
  await fleet.shows("default/other to stop using volume data");
  await fleet.request((agent, options) => agent.deployments.delete(other, options));
  await fleet.replaced(undefined);
  expect(await fleet.failOver()).toEqual(["first"]);
});

/** Begins an import that takes `ms`. */
async function slowImport(plain: DeploymentSpec, ms: number): Promise<OneVolume> {
  let hasBegun = false;
  const fleet: OneVolume = await OneVolume.start(
    plain,
    withDiskHook("create", async () => {
      if (hasBegun) return;
      hasBegun = true;
      await pause(fleet.world.clock, ms);
    }),
  );
  await fleet.declare(replicatedSpec());
  await fleet.until("the import", () => hasBegun);
  return fleet;
}

test("no replica starts on a shared volume during or after its import", async () => {
  await using fleet = await slowImport(sharedSpec, 20_000);
  await fleet.declare(other);
  expect(await fleet.world.until(() => nodeOfOther(fleet) !== undefined, 60_000)).toBe(false);
  await fleet.shows(reason, other);
});

test("a slow import is not rolled back, even if it first had to wait", async () => {
  const options = withDiskHook("create", ({ disks }) => pause(disks.network.clock, 330_000));
  await using fleet = await OneVolume.start(sharedSpec, options);
  await fleet.declare({ ...other, replicas: 0 });
  await fleet.world.run(15_000);
  await fleet.declare(replicatedSpec());
  await fleet.shows("while default/other mounts it");
  await fleet.request((agent, request) => agent.deployments.delete(other, request));
  await fleet.world.run(360_000);
  expect([(await fleet.view())?.spec.template.copies, fleet.files()]).toEqual([2, ["first"]]);
});

test("an update that is undone during its import keeps the data, also from a one-off run", async () => {
  await using fleet = await slowImport(plainSpec(), 40_000);
  await fleet.declare(plainSpec());
  await fleet.declare(oneOff);
  expect(await fleet.world.until(() => nodeOfOther(fleet) !== undefined, 35_000)).toBe(false);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
  await fleet.until("the run", () => nodeOfOther(fleet) === defined(fleet.replica, "db").node.name);
});

test("an import that does not fit is rolled back, and succeeds with a larger storage", async () => {
  const storageBytes = 2 ** 35;
  const options = withDiskHook("create", async (_node, [, , sizeBytes]) => {
    if (sizeBytes < storageBytes) throw new Error("volume data does not fit");
  });
  await using fleet = await OneVolume.start(plainSpec(), options);
  await fleet.world.run(15_000);
  await fleet.apply(replicatedSpec());
  await fleet.shows("does not fit");
  expect(fleet.files()).toEqual(["first"]);
  await fleet.apply({ ...replicatedSpec(), storageBytes });
  expect(await fleet.failOver()).toEqual(["first"]);
});
