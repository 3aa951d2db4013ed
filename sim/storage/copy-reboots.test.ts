/** A rebooting machine hands over its primaries, keeps its copies, and afterwards receives only the changes. */
import { expect, test } from "bun:test";
import { maintenanceGraceMs } from "../../src/model/fleet/maintenance.ts";
import { pause } from "../../src/ports/clock.ts";
import type { Overlay } from "../../src/ports/overlay.ts";
import { timeShutdown } from "../fleet/reboot-harness.ts";
import { copyKindsOn, copyOn, rolesOf, settlesOn, startWithGate } from "./copy-commands.ts";
import { OneVolume, replicatedSpec } from "./one-volume.ts";
import { heldOn } from "../../src/client/waiting/drained.ts";
import { describeResyncs } from "../../src/client/waiting/resync-progress.ts";
import { defined } from "../../src/model/assert.ts";

test.each([
  ["primary", 2, 30],
  ["primary", 3, 420],
  ["secondary", 2, 30],
  ["secondary", 3, 30],
] as const)(
  "the %s of %d machines is off for %d s, and resyncs incrementally",
  async (role, nodes, seconds) => {
    await using fleet = await OneVolume.start(replicatedSpec(), { nodes });
    const { world, primary, secondary } = fleet;
    const [node, other] = role === "primary" ? [primary, secondary] : [secondary, primary];
    await world.run(5_000);
    const earlier = fleet.resyncs.length;
    expect(await timeShutdown(world, node)).toBeLessThan(6_000);
    expect(fleet.primary.name).toBe(other.name);
    const promise = fleet.replica?.promise;
    expect(await fleet.write("during")).toBeLessThan(500);
    await world.run(seconds * 1_000);
    await world.startAgent(node);
    await settlesOn(fleet, [other, node]);
    expect(new Set(fleet.resyncs.slice(earlier))).toEqual(new Set(["incremental"]));
    expect(fleet.replica?.promise).toBe(promise);
    await timeShutdown(world, other);
    expect(fleet.files()).toEqual(["during", "first"]);
  },
);

test("a secondary whose overlay starts slowly after a boot still listens on its overlay address", async () => {
  let delay = async (): Promise<void> => {};
  const overlay = (inner: Overlay): Overlay => ({
    ...inner,
    async join(place) {
      await delay();
      await inner.join(place);
    },
  });
  await using fleet = await OneVolume.start(replicatedSpec(), { doubles: { overlay } });
  const { world, primary, secondary } = fleet;
  const addresses = () => [...secondary.disks.servers.values()].map(({ target }) => target.address);
  await timeShutdown(world, secondary);
  delay = () => pause(world.clock, 4_000);
  await world.startAgent(secondary);
  await settlesOn(fleet, [primary, secondary]);
  expect(addresses()).toEqual([expect.stringMatching(/^fd/)]);
  await world.run(4_000);
});

test("the second copy moves if its machine stays off", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await timeShutdown(fleet.world, secondary);
  await fleet.world.run(maintenanceGraceMs);
  await settlesOn(fleet, [primary, third]);
});

test("a primary whose second copy is outdated shuts down at once, and starts no third copy", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  fleet.world.powerOff(secondary);
  await fleet.write("alone");
  await fleet.world.run(10_000);
  expect(await timeShutdown(fleet.world, primary)).toBeLessThan(2_000);
  for (const node of [primary, secondary]) await fleet.world.startAgent(node);
  await settlesOn(fleet, [primary, secondary]);
  expect([fleet.files(), copyKindsOn(third)]).toEqual([["alone", "first"], []]);
});

test.each([2, 3])("%d machines that shut down together close both copies", async (nodes) => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes });
  const { world, primary, secondary } = fleet;
  await world.run(5_000);
  expect(await timeShutdown(world, ...world.nodes)).toBeLessThan(5_000);
  expect([primary, secondary].map((node) => copyOn(node).metadata.state)).toEqual(["closed", "closed"]);
  await world.boot();
  await fleet.replaced(undefined);
  expect([fleet.files(), fleet.resyncs.at(-1)]).toEqual([["first"], "incremental"]);
});

test("a drain with keepCopies swaps the roles, and keeps the copy through a reboot", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await fleet.request((agent) =>
    agent.fleet.availabilities.set(primary.name, "draining", { keepCopies: true }),
  );
  await fleet.until("the swap", () => fleet.replica?.node === secondary);
  await timeShutdown(fleet.world, primary);
  await fleet.write("during");
  await fleet.world.startAgent(primary);
  await settlesOn(fleet, [secondary, primary]);
  expect([fleet.resyncs.at(-1), copyKindsOn(third)]).toEqual(["incremental", []]);
  await fleet.request((agent) => agent.fleet.availabilities.set(primary.name, "draining"));
  await settlesOn(fleet, [secondary, third]);
});

test("keepCopies is refused without a drain", async () => {
  await using fleet = await OneVolume.start();
  const response = await fleet.primary.agent?.fleet.availabilities.set("n1", "cordoned", {
    keepCopies: true,
  });
  expect(response).toMatchObject({ error: { code: "invalid-request" } });
});

test("a drain that waits for a new copy reports the progress of its sync", async () => {
  await using fleet = await startWithGate("resync");
  const [primary, secondary, third] = rolesOf(fleet);
  await fleet.hold(() =>
    fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "draining")),
  );
  const views = [defined(await fleet.view(), "the view")];
  const own = await fleet.world.settle(defined(primary.agent, "an agent").fleet.promises("node"), 5_000);
  const [line] = await describeResyncs(
    heldOn(secondary.id, views, []).going,
    views,
    async () => own?.promises ?? [],
  );
  expect(line).toMatch(
    new RegExp(`^default/db/0 is syncing to ${third.name} \\(100% of .+ compared, .+ sent\\)$`),
  );
  expect(heldOn(secondary.id, views, [], { keepsCopies: true }).going).toEqual([]);
});
