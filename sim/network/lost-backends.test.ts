/** Tests when the nodes of a fleet close their connections to a replica. */
import { expect, test } from "bun:test";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { deadGraceMs } from "../../src/node/network/services/lost-backends.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { key, OneVolume, replicatedSpec } from "../storage/one-volume.ts";
import { held, startShared, users, volume } from "../storage/shared-copies-harness.ts";

async function follow(fleet: OneVolume): Promise<void> {
  for (const { agent } of fleet.world.nodes)
    agent?.endpointsDriver.follow(deploymentIdOf(key.namespace, key.name));
  await fleet.world.run(2 * deadGraceMs);
}

function closedCounts({ world }: OneVolume): readonly number[] {
  return world.live.map(({ routes }) => routes.closedAddresses.size);
}

test("a short stall of the primary's agent closes no connection, and a failover closes all", async () => {
  await using fleet = await OneVolume.start();
  await follow(fleet);
  fleet.world.stopAgent(fleet.primary, 4_000);
  await fleet.world.run(3 * deadGraceMs);
  expect(closedCounts(fleet)).toEqual([0, 0, 0]);
  await fleet.failOver();
  await fleet.world.run(1_000);
  expect(closedCounts(fleet)).toEqual([2, 2]);
});

test("a fast failover closes all connections before the new instance starts", async () => {
  await using fleet = await OneVolume.start();
  await follow(fleet);
  await fleet.declare({ ...replicatedSpec(), failover: "fast" });
  await fleet.failOver();
  expect(closedCounts(fleet)).toEqual([2, 2]);
});

test("all connections to a shared volume's user are closed when it runs on the other copy", async () => {
  await using fleet = await startShared([volume("data", { failover: "fast" }), ...users(held())]);
  await follow(fleet);
  await fleet.failOver();
  await fleet.world.run(500);
  const counts = closedCounts(fleet);
  expect(counts).not.toContain(0);
  await fleet.world.run(2 * deadGraceMs);
  expect(closedCounts(fleet)).toEqual(counts);
});

test("IPv4 connections to a replaced stateless replica are closed when the grace period ends", async () => {
  await using fleet = await OneVolume.start();
  await fleet.delete();
  await fleet.apply({ ...key, replicas: 1, template: singleContainer({ image: "web" }) });
  await follow(fleet);
  fleet.world.powerOff(fleet.primary);
  await fleet.world.run(deadGraceMs);
  expect(closedCounts(fleet)).toEqual([1, 1]);
  await fleet.world.run(2_000);
  expect(closedCounts(fleet)).toEqual([2, 2]);
});
