/** The remaining machines are fully usable once the lost ones are confirmed to be off. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { omitUndefined } from "../../src/model/omit-undefined.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { key, OneVolume, replicatedSpec } from "../storage/one-volume.ts";
import { musterIn } from "../storage/command-line.ts";
import { isolate } from "../workloads/exclusive.ts";
import type { SimulatedNode, World } from "../world/world.ts";

const namespace = "default";
let requests = 0;

function exclusive(name: string): DeploymentSpec {
  const template = singleContainer({ image: "web", env: { PW: { from: "pw" } } });
  return { namespace, name, replicas: 1, guarantee: "exclusive", template };
}

/** Sends each request once, to one machine. */
function userOf(world: World, node: SimulatedNode) {
  const agent = defined(node.agent, "an agent");
  const options = () => ({ requestId: `u${++requests}`, createOnly: false, force: false });
  const ask = async <T>(request: Promise<Outcome<T, Problem>>): Promise<T> => {
    const outcome = defined(await world.settle(request, 30_000), "a response");
    if (!outcome.ok) throw new Error(`${outcome.error.message}; ${outcome.error.next}`);
    return outcome.value;
  };
  const lock = async (name: string): Promise<number> => {
    const reading = new AbortController();
    const request = { lock: "a", by: "ann", keep: false, signal: reading.signal };
    const lines = await agent.stores.lock({ namespace, name }, request);
    if (lines.ok)
      for await (const line of lines.value) {
        if (!line.held) continue;
        reading.abort();
        return line.fence;
      }
    return 0;
  };
  return {
    confirm: () => ask(agent.fleet.confirmOff()),
    forget: (name: string) => ask(agent.fleet.forget(name, options())),
    declare: (spec: DeploymentSpec) => ask(agent.deployments.declare(spec, options())),
    recover: (name: string) => ask(agent.deployments.recover({ namespace, name }, false)),
    recoverStore: (name: string) => ask(agent.stores.recover({ namespace, name }, {})),
    secret: (content: string, space = namespace) =>
      ask(
        agent.configs.set(
          { kind: "secret", namespace: space, name: "pw" },
          { content, again: false },
          options(),
        ),
      ),
    put: (name: string, text: string) =>
      ask(
        agent.stores.put(
          { namespace, name },
          { key: "k", bytes: Buffer.from(text), secret: false },
          {},
          options(),
        ),
      ),
    get: async (name: string) =>
      Buffer.from((await ask(agent.stores.get({ namespace, name }, "k", {}))).bytes).toString(),
    lock: (name: string) => world.settle(lock(name), 30_000),
  };
}

const running = (world: World, name: string) =>
  world.running().filter(({ deployment }) => deployment.endsWith(name));

/** Starts a fleet with a secret, a store and an exclusive deployment. */
async function start(nodes: number, seed: number, recoverAfterMs: number | undefined): Promise<OneVolume> {
  const fleet = await OneVolume.empty({ nodes, seed, ...omitUndefined({ recoverAfterMs }) });
  await fleet.world.run(13_000);
  const user = userOf(fleet.world, fleet.world.node(1));
  await user.secret("old");
  await user.put("notes", "old");
  await user.declare(exclusive("db"));
  await fleet.world.run(10_000);
  return fleet;
}

test.each([
  [3, 2, 1],
  [3, 2, 2],
  [5, 3, 1],
  [5, 3, 2],
  [2, 1, 1],
])(
  "of %d machines, %d are off: the others are fully usable, and keep their changes (seed %d)",
  async (nodes, count, seed) => {
    await using fleet = await start(nodes, seed, 5_000);
    const { world } = fleet;
    const lost = [fleet.primary, ...world.nodes.filter((node) => node !== fleet.primary)].slice(0, count);
    for (const node of lost) world.powerOff(node);
    await world.run(20_000);
    const user = userOf(world, defined(world.live[0], "a survivor"));
    await user.confirm();

    expect(await user.get("notes")).toBe("old");
    await user.put("notes", "new");
    await user.put("more", "new");
    await user.secret("new");
    await user.secret("new", "other");
    await user.declare(exclusive("queue"));
    expect(await user.lock("notes")).toBeGreaterThan(0);
    const passwords = (): string =>
      world.live
        .flatMap(({ machine }) => machine.all())
        .flatMap(({ spec, status }) =>
          status.phase === "running" ? spec.env.filter((one) => one.startsWith("PW=")) : [],
        )
        .join();
    await fleet.until("both deployments with the new secret", () => passwords() === "PW=new,PW=new");

    for (const node of lost) await world.startAgent(node);
    const runsTwice = (): boolean => ["db", "queue"].some((name) => running(world, name).length > 1);
    expect(await world.until(runsTwice, 60_000)).toBe(false);
    expect(passwords()).toBe("PW=new,PW=new");
    for (const node of world.nodes)
      for (const name of ["notes", "more"]) expect(await userOf(world, node).get(name)).toBe("new");
  },
);

test("without the confirmation, the errors name it; with it, machines are forgotten and replaced", async () => {
  await using fleet = await start(3, 1, 5_000);
  const { world } = fleet;
  for (const index of [2, 3]) world.powerOff(world.node(index));
  await world.run(20_000);
  const user = userOf(world, world.node(1));
  for (const request of [
    () => user.put("notes", "new"),
    () => user.put("more", "new"),
    () => user.recover("db"),
  ])
    expect(await request().catch(String)).toContain("muster recover --lost-are-off");
  await user.confirm();
  // A script may still recover each of them by name.
  expect(await user.recover("db")).toMatchObject({ changed: false });
  expect(await user.recoverStore("notes")).toMatchObject({ keys: 1 });
  await world.startAgent(world.addNode());
  await world.run(15_000);
  await userOf(world, world.node(4)).put("more", "new");
  await user.forget(world.node(2).name);
  await user.secret("new");
});

test("with automatic recovery off, a recovery by name needs only the confirmation", async () => {
  await using fleet = await start(3, 1, undefined);
  const { world } = fleet;
  for (const index of [2, 3]) world.powerOff(world.node(index));
  const user = userOf(world, world.node(1));
  await user.confirm();
  await world.run(20_000);
  expect(await user.get("notes").catch(String)).toContain("muster store recover default/notes");
  await user.recoverStore("notes");
  expect(await user.get("notes")).toBe("old");
  expect(await user.recover("db")).toMatchObject({ changed: true });
  await fleet.until("the replica", () => running(world, "db").length === 1);
});

test("writes that only the lost voters had are reported when they return", async () => {
  await using fleet = await start(3, 1, 5_000);
  const { world } = fleet;
  isolate(world, world.node(1));
  await world.run(10_000);
  await userOf(world, world.node(2)).put("notes", "unseen");
  for (const index of [2, 3]) world.powerOff(world.node(index));
  world.net.healAll();
  const user = userOf(world, world.node(1));
  await user.confirm();
  await user.put("notes", "new");
  for (const index of [2, 3]) await world.startAgent(world.node(index));
  await world.run(60_000);
  expect(await user.get("notes")).toBe("new");
  expect(world.logged("discarded-by-conflict")).not.toEqual([]);
});

test("a replicated volume whose other copy may be newer continues only after its own command", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { recoverAfterMs: 5_000 });
  await fleet.hasCurrent(2);
  const { world, secondary } = fleet;
  for (const node of world.nodes) if (node !== secondary) world.powerOff(node);
  const user = userOf(world, secondary);
  await user.confirm();
  await world.run(30_000);
  expect(fleet.replica).toBeUndefined();
  await user.recover(key.name);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});

test("the flag on one command covers that command and all later ones", async () => {
  await using fleet = await start(3, 1, 5_000);
  const { world } = fleet;
  for (const index of [2, 3]) world.powerOff(world.node(index));
  const agent = defined(world.node(1).agent, "an agent");
  for (const words of [
    "store set notes k new --lost-are-off",
    "store recover notes --lost-are-off",
    "recover db --may-run-twice",
    "secret set pw",
    "restart db --wait",
    `node forget ${world.node(2).name} --yes`,
    "store set more k new",
  ]) {
    const { code, errors } = await musterIn({ world, agent }, words, "new");
    expect(code, `${words}: ${errors}`).toBe(0);
  }
});
