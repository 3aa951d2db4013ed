/** Replicated volumes on links that lose packets. The simulator drops datagrams, but does not slow streams. */
import { expect, test } from "bun:test";
import { copiesOf, rolesOf, settlesOn } from "./copy-commands.ts";
import { OneVolume, replicatedSpec } from "./one-volume.ts";

test.each(["machine", "link"])(
  "the second copy moves off a lossy %s once, and the replica keeps running",
  async (scope) => {
    await using fleet = await OneVolume.start();
    const [primary, secondary, other] = rolesOf(fleet);
    const promise = fleet.replica?.promise;
    for (const peer of scope === "link" ? [primary] : [primary, other])
      fleet.world.net.dropShare(secondary.id, peer.id, 0.3);
    await fleet.shows(`the link between ${primary.name} and ${secondary.name} loses packets`);
    await settlesOn(fleet, [primary, other], 30_000);
    await fleet.world.run(90_000);
    expect((await copiesOf(fleet)).warnings).toBeUndefined();
    expect([fleet.replica?.promise, fleet.resyncs]).toEqual([promise, ["full", "full"]]);
  },
);

test.each(["the primary", "every machine"])("loss at %s is named, and moves neither copy", async (where) => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  const { nodes, net } = fleet.world;
  for (const from of where === "the primary" ? [primary] : nodes)
    for (const to of nodes) net.dropShare(from.id, to.id, 0.2);
  await fleet.world.run(90_000);
  expect((await copiesOf(fleet)).warnings).toEqual([
    { kind: "slow", message: expect.stringContaining(`check the network of ${primary.name}`) },
  ]);
  expect([fleet.primary, fleet.secondary].map(({ name }) => name)).toEqual([primary.name, secondary.name]);
  expect(fleet.resyncs).toEqual(["full"]);
});

test("without a third machine, the copy behind a lossy link stays current", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 2 });
  const [primary, secondary] = rolesOf(fleet);
  fleet.world.net.dropShare(secondary.id, primary.id, 0.2);
  await fleet.world.run(60_000);
  expect((await copiesOf(fleet)).warnings).toMatchObject([{ kind: "packet-loss" }]);
  fleet.world.net.dropShare(secondary.id, primary.id, 0);
  await fleet.world.run(45_000);
  const { warnings, problem } = await copiesOf(fleet);
  expect([warnings, problem, fleet.resyncs]).toEqual([undefined, undefined, ["full"]]);
});
