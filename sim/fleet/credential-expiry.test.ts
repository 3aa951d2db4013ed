/** Tokens and invites under wrong clocks, and over the years of a CI that makes new ones all the time. */
import { afterEach, expect, test } from "bun:test";
import { deadChangeLimits } from "../../src/core/directory/kinds/access-horizon.ts";
import { defined } from "../../src/model/assert.ts";
import { usersMax, type GrantRequest } from "../../src/model/permissions/access.ts";
import { caughtUpWithinMs } from "../../src/node/fleet/directory/fleet-record.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const [minuteMs, hourMs, dayMs, yearMs] = [60_000, 3_600_000, 86_400_000, 365 * 86_400_000];
const productionLimits = { ...deadChangeLimits };

let world: World;
afterEach(async () => {
  Object.assign(deadChangeLimits, productionLimits);
  await world.close();
  expect(world.failures).toEqual([]);
});

async function fleet(nodes: number): Promise<void> {
  world = new World({ seed: 1, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
}

const agentOf = ({ agent }: SimulatedNode) => defined(agent, "an agent");
const settled = async <T>(promise: Promise<T>): Promise<T> =>
  defined(await world.settle(promise, 20_000), "a result");

async function add(node: SimulatedNode, name: string, more: Partial<GrantRequest> = {}): Promise<void> {
  const outcome = await settled(agentOf(node).access.add({ name, role: "viewer", ...more }, { by: "root" }));
  expect(outcome).toMatchObject({ ok: true });
}

const remove = (node: SimulatedNode, name: string) => settled(agentOf(node).access.remove(name));
const namesAt = (node: SimulatedNode): string =>
  agentOf(node)
    .access.current()
    .map(({ name }) => name)
    .join();
/** Returns the distinct lists of users with access. */
const inForce = (): readonly string[] => [...new Set(world.live.map(namesAt))];

async function pass(ms: number): Promise<void> {
  world.skip(ms);
  await world.run(caughtUpWithinMs);
}

async function reboot(nodes: readonly SimulatedNode[], skewMs: number): Promise<void> {
  for (const node of nodes) if (node.agent !== undefined) world.powerOff(node);
  for (const node of nodes) await world.startAgent(Object.assign(node, { skewMs }));
  await world.run(caughtUpWithinMs);
}

async function invite(node: SimulatedNode, id: string, ttlMs: number) {
  const { expiresAtMs } = await settled(agentOf(node).fleet.invite({ id, ttlMs, isSingle: false }));
  return { id, expiresAtMs, madeAtMs: expiresAtMs - ttlMs };
}

const idOf = (number: number): string => String(number).padStart(32, "0");

/** Returns whether the node refuses the invite for another reason than its own clock. */
async function refuses(node: SimulatedNode, one: Awaited<ReturnType<typeof invite>>): Promise<boolean> {
  const { invites } = agentOf(node).fleet;
  return (await settled(invites.isRevoked(one.id))) || settled(invites.isInDoubt(one));
}

test("an expired token or invite stays expired when all clocks go back, also on a machine that was off", async () => {
  await fleet(3);
  const [creator, away] = [world.node(1), world.node(3)];
  await add(creator, "ci", { token: true, ttlMs: minuteMs });
  const made = await invite(creator, idOf(1), minuteMs);
  world.powerOff(away);
  await world.run(minuteMs + 1_000);
  world.destroy(creator);
  await reboot([world.node(2), away], -minuteMs);
  expect([inForce(), await refuses(away, made)]).toEqual([[""], true]);
});

test("a token that expired while the fleet was off stays expired after a boot with a much earlier date", async () => {
  await fleet(2);
  await add(world.node(1), "ci", { token: true, ttlMs: 30 * dayMs });
  for (const node of world.nodes) world.powerOff(node);
  world.skip(31 * dayMs);
  await reboot([world.node(1)], 0);
  await reboot(world.nodes, -yearMs);
  expect(inForce()).toEqual([""]);
});

test("days with a clock a year ahead end no token or invite", async () => {
  await fleet(2);
  await add(world.node(1), "ci", { token: true, ttlMs: 30 * dayMs });
  const made = await invite(world.node(1), idOf(1), 30 * dayMs);
  await reboot(world.nodes, yearMs);
  await pass(2 * dayMs);
  expect(inForce()).toEqual([""]);
  await reboot(world.nodes, 0);
  expect([inForce(), await refuses(world.node(2), made)]).toEqual([["ci"], false]);
});

test("a token or invite from a clock a year ahead ends after its lifetime, despite restarts and a new role", async () => {
  await fleet(2);
  const [creator, other] = [world.node(1), world.node(2)];
  creator.skewMs = yearMs;
  await add(creator, "ci", { token: true, ttlMs: 3 * hourMs });
  const made = await invite(creator, idOf(1), 3 * hourMs);
  await reboot([creator], 0);
  await add(creator, "ci", { role: "editor" });
  await pass(2 * hourMs);
  await reboot(world.nodes, 0);
  expect([inForce(), await refuses(other, made)]).toEqual([["ci"], false]);
  await pass(hourMs + minuteMs);
  expect([inForce(), await refuses(other, made)]).toEqual([[""], true]);
});

test("an invite from the future is refused once its creator is gone", async () => {
  await fleet(2);
  world.node(1).skewMs = yearMs;
  const made = await invite(world.node(1), idOf(1), hourMs);
  world.destroy(world.node(1));
  expect(await refuses(world.node(2), made)).toBe(true);
});

test("the list of ended invites is bounded, and a dropped invite stays refused when the clock goes back", async () => {
  await fleet(1);
  const node = world.node(1);
  const first = await invite(node, idOf(0), minuteMs);
  await world.run(10);
  for (let number = 1; number < 300; number++) await invite(node, idOf(number), minuteMs);
  await pass(2 * minuteMs);
  await reboot([node], -3 * minuteMs);
  const { invites } = agentOf(node).fleet;
  expect([await settled(invites.isRevoked(first.id)), await refuses(node, first)]).toEqual([false, true]);
  expect(await refuses(node, await invite(node, idOf(300), minuteMs))).toBe(false);
});

test("the end of an old token on a cut-off machine leaves a new token of the same name valid", async () => {
  await fleet(3);
  await add(world.node(1), "ci", { token: true, ttlMs: minuteMs });
  for (const number of [1, 2]) world.net.cut(world.node(number).host, world.node(3).host);
  await add(world.node(1), "ci", { token: true });
  await pass(minuteMs);
  world.net.healAll();
  await world.run(minuteMs);
  expect(inForce()).toEqual(["ci"]);
});

test("a restored backup keeps its expired tokens expired, and they do not count as users", async () => {
  await fleet(1);
  const node = world.node(1);
  const token = {
    sha256: "0".repeat(64),
    expiresMs: world.clock.wallMs() + yearMs,
    isExpired: true,
  } as const;
  const access = Array.from({ length: usersMax }, (_, at) => ({
    name: `ci${at}`,
    role: "viewer" as const,
    sinceMs: 0,
    by: "root",
    token,
  }));
  await world.settle(agentOf(node).access.restore({ access, takenBack: [] }), 5_000);
  await add(node, "ann");
  expect(inForce()).toEqual(["ann"]);
});

/** Lowers the limits, and makes enough short-lived tokens to move the horizon past all earlier changes. */
async function churn(node: SimulatedNode): Promise<void> {
  Object.assign(deadChangeLimits, { max: 8, kept: 4 });
  for (let number = 0; number < 12; number++) {
    await add(node, `ci${number}`, { token: true, ttlMs: 1_000 });
    await world.run(1_100);
  }
}

test("old names are dropped, and a stale machine brings back neither a revoked grant nor an old revocation", async () => {
  await fleet(3);
  const [here, stale] = [world.node(1), world.node(3)];
  for (const name of ["again", "changed", "revoked", "revoked-there", "stays"]) await add(here, name);
  await remove(here, "again");
  for (const number of [1, 2]) world.net.cut(world.node(number).host, stale.host);
  for (const name of ["changed", "revoked"]) await remove(here, name);
  await churn(here);
  const { access } = agentOf(here);
  expect(access.revokedNames().filter((name) => !name.startsWith("ci"))).toEqual([]);
  expect((await settled(access.list())).length).toBeLessThan(8);
  await add(here, "again");
  await add(stale, "changed", { role: "operator" });
  await add(stale, "new-there");
  await remove(stale, "revoked-there");
  world.net.healAll();
  await world.run(minuteMs);
  expect(inForce()).toEqual(["again,new-there,stays"]);
  await reboot(world.nodes, 0);
  await add(stale, "stays", { role: "editor" });
  expect(inForce()).toEqual(["again,new-there,stays"]);
});
