import { expect, test } from "bun:test";
import type { SimulatedNode } from "../world/world.ts";
import { ask, rolesOf, settlesOn } from "./copy-commands.ts";
import { key, OneVolume, replicatedSpec } from "./one-volume.ts";
import { isLong } from "../../test/rounds.ts";

const recover = async (fleet: OneVolume, mayRunTwice = true): Promise<string> =>
  JSON.stringify(await ask(fleet, (agent) => agent.deployments.recover(key, mayRunTwice)));
const forgetVolume = async (fleet: OneVolume, { name }: SimulatedNode): Promise<string> =>
  JSON.stringify(await ask(fleet, (agent, options) => agent.deployments.forgetData(key, name, options)));
const forgetNode = async (fleet: OneVolume, { name }: SimulatedNode): Promise<string> =>
  JSON.stringify(await ask(fleet, (agent, options) => agent.fleet.forget(name, { ...options, force: true })));

async function started(nodes: number, seed = 1): Promise<OneVolume> {
  const fleet = await OneVolume.start(replicatedSpec(), { nodes, seed });
  await fleet.world.run(10_000);
  return fleet;
}

async function staysDown(fleet: OneVolume): Promise<void> {
  expect(await fleet.world.until(() => fleet.replica !== undefined, 40_000)).toBe(false);
}

/** Leaves the secondary up, with a consistent copy that lacks the file `second`. */
async function outdate(fleet: OneVolume, secondary: SimulatedNode): Promise<void> {
  secondary.disks.missing = "socat is not installed";
  secondary.disks.killDaemons();
  await fleet.write("second");
  await fleet.world.run(2_000);
}

test.each(isLong ? [1, 2, 3, 4, 5, 6] : [1])(
  "seed %d: recover continues on the survivor of two, and the old primary never runs again",
  async (seed) => {
    await using fleet = await started(2, seed);
    const { world } = fleet;
    const [primary, secondary] = rolesOf(fleet);
    world.powerOff(primary);
    await staysDown(fleet);
    expect(await recover(fleet, false)).toMatch(/last heard at \d{4}.*loses any later writes/);
    expect(await recover(fleet)).toMatch(/continues from the copy on n.; n. was last heard at \d{4}/);
    await settlesOn(fleet, [secondary]);
    await fleet.write("second");
    await world.startAgent(primary);
    expect(await world.until(() => primary.disks.mounts.size > 0, 40_000)).toBe(false);
    await settlesOn(fleet, [secondary, primary]);
    expect(fleet.files()).toEqual(["first", "second"]);
  },
);

test("a primary that was only cut off yields to the recovered copy, and keeps its writes as an old copy", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  const [primary, secondary] = rolesOf(fleet);
  world.net.cut(primary.id, secondary.id);
  await fleet.write("second");
  await world.run(30_000);
  await fleet.request(async () => (await secondary.agent?.deployments.recover(key, true)) ?? { ok: false });
  await fleet.until("two replicas", () => world.running().length === 2);
  world.net.healAll();
  await settlesOn(fleet, [secondary, primary], 120_000);
  expect([world.running().length, fleet.files()]).toEqual([1, ["first"]]);
  expect([...primary.disks.copies.values()].map(({ image }) => image.read("data/second"))).toContain("x");
});

test.each(["returns", "is forgotten"])(
  "recover waits with a copy that is known to be outdated, until the primary %s",
  async (end) => {
    await using fleet = await started(2);
    const [primary, secondary] = rolesOf(fleet);
    await outdate(fleet, secondary);
    fleet.world.powerOff(primary);
    secondary.disks.missing = undefined;
    await staysDown(fleet);
    expect(await recover(fleet)).toMatch(/lacks the writes since \d{4}.*volume forget/);
    await staysDown(fleet);
    if (end === "returns") await fleet.world.startAgent(primary);
    else expect(await forgetVolume(fleet, primary)).toContain(`continues from the copy on ${secondary.name}`);
    await fleet.replaced(undefined);
    expect(fleet.files()).toEqual(end === "returns" ? ["first", "second"] : ["first"]);
  },
);

test("a log that is recovered without a copy does not trust its record", async () => {
  await using fleet = await started(3);
  const { world } = fleet;
  const [primary, secondary, third] = rolesOf(fleet);
  world.powerOff(third);
  await outdate(fleet, secondary);
  for (const node of [primary, secondary]) world.powerOff(node);
  secondary.disks.missing = undefined;
  await world.startAgent(third);
  await staysDown(fleet);
  expect(await recover(fleet)).toContain("no running machine has a usable copy");
  await world.startAgent(secondary);
  await staysDown(fleet);
  await world.startAgent(primary);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first", "second"]);
});

const commands = [
  ["volume forget", forgetVolume],
  ["node forget", forgetNode],
] as const;

test.each(commands)("%s continues from an outdated copy, and says its time", async (_, forget) => {
  await using fleet = await started(3);
  const [primary, secondary, third] = rolesOf(fleet);
  await outdate(fleet, secondary);
  expect(await forget(fleet, primary)).toContain('"ok":false');
  fleet.world.powerOff(primary);
  secondary.disks.missing = undefined;
  await staysDown(fleet);
  expect((await fleet.view())?.unplaced).toEqual([
    expect.stringMatching(new RegExp(`waits for ${primary.name}.*volume forget`)),
    expect.stringContaining(`on ${secondary.name} is outdated`),
  ]);
  expect(await forget(fleet, primary)).toMatch(/writes after \d{4}.* may be lost/);
  await settlesOn(fleet, [secondary, third]);
  expect(fleet.files()).toEqual(["first"]);
});

test.each(commands)("%s of a secondary loses nothing, and replaces it at once", async (_, forget) => {
  await using fleet = await started(3);
  const [primary, secondary, third] = rolesOf(fleet);
  fleet.world.powerOff(secondary);
  await fleet.world.run(20_000);
  expect(await forget(fleet, secondary)).toContain("loses no data");
  await settlesOn(fleet, [primary, third], 10_000);
});

test("a volume starts empty only after every copy is forgotten", async () => {
  await using fleet = await started(5);
  const [primary, secondary] = rolesOf(fleet);
  fleet.world.powerOff(secondary);
  await fleet.world.run(30_000);
  fleet.world.powerOff(primary);
  await staysDown(fleet);
  expect(await forgetNode(fleet, primary)).toContain(`waits for ${secondary.name}, which is down`);
  await staysDown(fleet);
  expect(await forgetVolume(fleet, secondary)).toContain("starts with empty volumes");
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual([]);
});

test("the only current copy can be forgotten when it is missing from a running machine", async () => {
  await using fleet = await started(3);
  const [primary, secondary] = rolesOf(fleet);
  await outdate(fleet, secondary);
  fleet.world.powerOff(primary);
  primary.disks.copies.clear();
  secondary.disks.missing = undefined;
  await fleet.world.startAgent(primary);
  await fleet.shows("abandon it with muster volume forget");
  expect(await forgetVolume(fleet, primary)).toContain(`continues from the copy on ${secondary.name}`);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});

test.each(["return", "are forgotten"])(
  "a restored deployment waits until the machines of its copies %s",
  async (end) => {
    await using fleet = await started(2);
    const { world } = fleet;
    const old = [fleet.primary, fleet.secondary];
    for (const node of old) world.powerOff(node);
    // A machine that restores a backup starts without an invite. The old machines find it later.
    const restoring = world.addNode();
    restoring.isApart = true;
    await world.startAgent(restoring);
    delete restoring.isApart;
    await world.run(30_000);
    const saved = {
      epoch: 1,
      spec: replicatedSpec(),
      copies: old.map(({ id }) => ({ replica: 0, node: id })),
    };
    await fleet.request(async (agent) => (await agent.deployments.restore(saved)) ?? { ok: false });
    await staysDown(fleet);
    for (const node of old)
      if (end === "return") await world.startAgent(node);
      else expect(await forgetVolume(fleet, { ...node, name: node.id.slice(0, 8) })).toContain('"ok":true');
    await world.run(60_000);
    expect([(await fleet.view())?.epoch, fleet.files()]).toEqual([2, end === "return" ? ["first"] : []]);
  },
);

test("a voter whose log was set back finds the latest copy", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  const [primary, secondary] = rolesOf(fleet);
  const image = primary.disk.image();
  world.powerOff(secondary);
  await fleet.write("second");
  world.powerOff(primary);
  primary.disk.restore(image);
  for (const node of [primary, secondary]) await world.startAgent(node);
  await settlesOn(fleet, [primary, secondary]);
  expect(fleet.files()).toEqual(["first", "second"]);
});
